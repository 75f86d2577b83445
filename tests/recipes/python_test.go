//go:build deploy && linux

package recipes_test

import "testing"

const pythonManual = "clientsdk/python/README.md"

var gunicornRow = row{
	name: "gunicorn",
	prepare: func(t *testing.T, dir string) {
		preparePython(t, dir, "gunicorn", "rollcall run", readApp(t, "wsgi.py"))
	},
	// gunicorn exits with 1 instead of 3 if another worker fails while it shuts down.
	cells: server{port: 8000, killed: "SIGKILL", broken: "exit code [13]"}.cells([]string{"deploy"}),
}

var gunicornHookRow = row{
	name: "gunicorn_hook",
	prepare: func(t *testing.T, dir string) {
		preparePython(t, dir, "gunicorn", "\ngunicorn", readApp(t, "wsgi.py"))
		writeFile(t, dir, "gunicorn.conf.py", readBlock(t, pythonManual, "python", "# gunicorn.conf.py"))
	},
	cells: server{port: 8000, killed: "heartbeat", broken: "exit code 3|HaltServer"}.cells([]string{"broken_release"}),
}

var uvicornRow = row{
	name: "uvicorn",
	prepare: func(t *testing.T, dir string) {
		preparePython(t, dir, "uvicorn", "--workers", readBlock(t, pythonManual, "python", "FastAPI()")+readApp(t, "asgi.py"))
	},
	cells: server{port: 8000, killed: "SIGKILL", broken: "check", hangs: true}.cells(nil),
}

// preparePython writes an application, and the manual's command for a server, which Debian installs only as a module.
// It takes the first command of that program whose block also contains the text mark.
func preparePython(t *testing.T, dir, program, mark, app string) {
	writeFile(t, dir, "app.py", readApp(t, "start.py")+app)
	writeFile(t, dir, program, "#!/bin/sh\nexec /usr/bin/python3 -m "+program+` "$@"`)
	writeStart(t, dir, "env PATH=$PWD:$PATH PYTHONPATH="+checkout+"/clientsdk/python/src "+readBlock(t, pythonManual, "sh", program+" --", mark))
}
