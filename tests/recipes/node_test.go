//go:build deploy && linux

package recipes_test

import (
	"os"
	"testing"

	"github.com/rollcall/rollcall/internal/tools/testenv"
)

var nodeRow = row{
	name: "node",
	prepare: func(t *testing.T, dir string) {
		testenv.NeedPrograms(t, "node")
		check(t, os.MkdirAll(dir+"/node_modules/@rollcall", 0o755))
		check(t, os.Symlink(checkout+"/clientsdk/js", dir+"/node_modules/@rollcall/client"))
		if checkout != root { // the release's client needs the package ws
			check(t, os.Symlink(root+"/clientsdk/js/node_modules", checkout+"/clientsdk/js/node_modules"))
		}

		writeFile(t, dir, "package.json", `{"type": "module"}`)
		writeFile(t, dir, "app.js", readApp(t, "app.js"))
		writeFile(t, dir, "main.mjs", readBlock(t, "clientsdk/js/README.md", "js", "service: 'web'", "handler"))
		writeStart(t, dir, "node main.mjs")
	},
	cells: server{port: 8080, killed: "heartbeat", panicked: "uncaught exception: Error", broken: "cannot start: Error"}.cells([]string{"deploy"}),
}
