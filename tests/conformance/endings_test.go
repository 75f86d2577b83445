//go:build deploy && linux

package conformance_test

import (
	"context"
	"os"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
)

// ending is one way in which a program ends.
type ending struct {
	name   string
	source string                  // of a program in Python or JavaScript, which begins with its prelude
	main   func(*clientsdk.Client) // or a program in Go
	args   string                  // of the interpreter; the name of the source file by default
	env    string                  // a further variable
	act    func(*guest)            // what ends the program, unless it ends by itself

	// anyPython says that the version of Python hardly matters, so the short form runs only the oldest.
	anyPython bool

	// want is the result that a user wants: clean, or a pattern for the reason of the failure.
	want string
	// gets is the result if it stays wrong, on the Python gettingOn or else on all. The client's page lists it.
	gets, gettingOn string
}

const (
	clean   = "all leases have left"
	expires = "a lease will expire" // which is a death without a reason
)

const pythonPrelude = `import asyncio, os, signal, sys, time, rollcall
if signal.getsignal(2) == signal.SIG_IGN:  # as in a shell's background job; a gunicorn worker needs its own handler
    signal.signal(2, signal.default_int_handler)
client = rollcall.Client()
def register(*_): return client.register(service="guest")
def wait(until=lambda: False):
    os.write(1, b"ready\n")
    while not until(): time.sleep(0.01)
def on_sigterm(handler): signal.signal(signal.SIGTERM, handler)
`

// inAndOutOfABlock are the last lines of a Python program, which has its lease with or without a with block.
var inAndOutOfABlock = []ending{
	{name: "return", source: "pass", want: clean},
	{name: "exception", source: "1 / 0", want: "ZeroDivisionError"},
	{name: "exit 0", source: "sys.exit(0)", want: clean},
	{name: "exit 3", source: "sys.exit(3)", want: "exit code 3"},
	{name: "exit after an error", source: "try: 1 / 0\nexcept Exception: sys.exit('no database')", want: `^exit code 1 at main\.py:\d+$`},
	{name: "timeout", source: "asyncio.run(asyncio.wait_for(asyncio.sleep(60), 0.01))", want: "TimeoutError"},
	{name: "Ctrl-C", source: "wait()", act: ctrlC, want: clean},
	{name: "Ctrl-C and exit 1", source: "try: wait()\nexcept KeyboardInterrupt: sys.exit(1)", act: ctrlC, want: clean},
	{name: "Ctrl-C and an error in the cleanup", source: "try: wait()\nfinally: 1 / 0", act: ctrlC, want: clean},
	{name: "Ctrl-C under click", source: "import click\nclick.command('work')(wait)()", act: ctrlC, want: clean},
	{name: "abort under click", source: "import click\nclick.command('work')(lambda: click.get_current_context().abort())()", want: " 1"},
	{name: "SIGTERM and exit 1", source: "on_sigterm(lambda *_: sys.exit(1))\nwait()", act: terminate, want: clean},
	{name: "SIGTERM and exit 143", source: "on_sigterm(lambda *_: sys.exit(143))\nwait()", act: terminate, want: clean},
	{name: "SIGTERM, a flag and exit 143", source: flagged + "sys.exit(143)", act: terminate, want: clean},
	{name: "SIGTERM, an exception and exit 1", act: terminate, want: clean, source: `
def stop(number, frame): raise RuntimeError
on_sigterm(stop)
try: wait()
except RuntimeError: sys.exit(1)`},
	{name: "an error after it has survived Ctrl-C", source: "try: wait()\nexcept KeyboardInterrupt: pass\n1 / 0", act: ctrlC, want: "ZeroDivisionError"},
	{name: "SIGABRT and exit 1", source: "signal.signal(6, lambda *_: sys.exit(1))\nsignal.raise_signal(6)", want: " 1"},
	{name: "Flask reloads", source: "import flask\nflask.Flask('shop').run(port=0, debug=True)", act: save("Debugger is active"), want: clean},
}

const flagged = "stop = []\non_sigterm(lambda *_: stop.append(1))\nwait(lambda: stop)\n"

// inAChild are the last lines of the target of a multiprocessing.Process, which has a lease.
var inAChild = []ending{
	{name: "exception", source: "1 / 0", want: "exit code 1"},
	{name: "exit 143", source: "sys.exit(143)", want: clean},
	{name: "Ctrl-C", source: "wait()", act: ctrlC, want: clean},
	{name: "SIGTERM", source: "os.kill(os.getpid(), 15)\nwait()", want: clean},
	{name: "SIGTERM and exit 1", source: "on_sigterm(lambda *_: sys.exit(1))\nsignal.raise_signal(15)", want: clean},
	{name: "SIGTERM after a handler was restored", source: "on_sigterm(signal.signal(15, print))\nsignal.raise_signal(15)\nwait()", want: clean}, // as by uvicorn
}

const (
	gunicorn = "-m gunicorn --config main.py --bind 127.0.0.1:0 main:application"
	webApp   = "when_ready = lambda server: register()\npost_worker_init = lambda worker: print('ready')\napplication = print\n"

	clickExit = `import click
@click.command()
@click.argument("status", type=int)
def work(status):
    with register(): click.get_current_context().exit(status)
`

	celery    = "-m celery --app main worker --concurrency 1"
	celeryApp = `import celery
app = celery.Celery(broker="memory://")
@celery.signals.worker_ready.connect
def ready(**_): register(), print("ready")
`
)

var pythonEndings = []ending{
	{name: "flask run reloads", anyPython: true, args: "-m flask --app main --debug run --port 0", act: save("Debugger is active"), want: clean, source: `
import flask
app = flask.Flask("shop")
register()`},
	{name: "Django reloads", anyPython: true, act: save("watching"), want: clean, source: `
import django.conf, django.core.management, django.utils.autoreload
django.conf.settings.configure(DEBUG=True, ROOT_URLCONF=__name__, SECRET_KEY="test")
django.utils.autoreload.autoreload_started.connect(lambda **_: print("watching"), weak=False)
urlpatterns = []
register()
django.core.management.execute_from_command_line(["main.py", "runserver", "127.0.0.1:0"])`},
	{name: "gunicorn at SIGTERM", args: gunicorn, source: webApp, act: terminate, want: clean},
	{name: "gunicorn at Ctrl-C", args: gunicorn, source: webApp, act: ctrlC, want: clean},
	{name: "gunicorn cannot boot", args: gunicorn, source: webApp + "post_fork = lambda server, worker: 1 / 0", want: "exit code 3|HaltServer"},
	{name: "Celery at SIGTERM", anyPython: true, args: celery, source: celeryApp, act: terminate, want: clean},
	{name: "Celery at Ctrl-C", anyPython: true, args: celery, source: celeryApp, act: ctrlC, want: clean},
	{name: "Celery fails", anyPython: true, args: celery, source: celeryApp + "celery.signals.worker_ready.connect(lambda **_: sys.exit(1), weak=False)", want: "Celery"},
	{name: "a pool is terminated", want: clean, source: `
import multiprocessing
if __name__ == "__main__":
    with multiprocessing.Pool(1, register) as pool: pool.map(abs, [1])`},
	{name: "Ctrl-C under asyncio", act: ctrlC, want: clean, source: `
async def main():
    async with rollcall.aio.Client().register():
        asyncio.get_running_loop().call_soon(print, "ready")
        await asyncio.sleep(60)
asyncio.run(main())`},
	{name: "Ctrl-C in a group of exceptions", act: ctrlC, want: clean, source: `
if sys.version_info < (3, 11): from exceptiongroup import BaseExceptionGroup
register()
try: wait()
except KeyboardInterrupt as error: errors = [error]
raise BaseExceptionGroup("tasks", errors)`},
	{name: "Ctrl-C under click with a lock", source: "import click\nwith client.lock('a', min_hold=500): click.command('work')(wait)()", act: ctrlC, want: clean},
	{name: "click exits with 0", anyPython: true, want: clean, source: clickExit + "work(['0'])"},
	{name: "click exits with 2", anyPython: true, want: `^Exit at main\.py:\d+ \(exit code 2\)$`, source: clickExit + "work(['2'])"},
	{name: "an error with its own attributes", want: "Odd", source: `
class Odd(Exception):
    def __getattr__(self, name): return {"__notes__": []}[name]
with register(): raise Odd`},
	{name: "an error in eval with its own locals", want: "ZeroDivisionError", source: `
class Zeros:
    def __getitem__(self, name): return 0
try:
    with register(): eval("1 / x", {}, Zeros())
except ZeroDivisionError: pass`},
	{name: "SIGKILL", source: "register()\nos.kill(os.getpid(), 9)", want: expires},

	{name: "without hooks, a block", env: noHooks, source: "with register(): 1 / 0", want: "ZeroDivisionError"},
	{name: "without hooks, no block", env: noHooks, source: "register()", want: expires},

	{name: "SIGTERM without a handler", source: "register()\nwait()", act: terminate, want: clean, gets: expires},
	{name: "os._exit", source: "register()\nos._exit(0)", want: clean, gets: expires},
	{name: "SIGTERM, a flag and exit 1", source: "register()\n" + flagged + "sys.exit(1)", act: terminate, want: clean, gets: "exit code 1"},
	{name: "SIGTERM under asyncio and exit 1", act: terminate, want: clean, gets: "exit code 1", source: `
async def main():
    asyncio.get_running_loop().add_signal_handler(15, sys.exit, 1)
    register(), print("ready")
    await asyncio.sleep(60)
asyncio.run(main())`},
	{name: "raise SystemExit", source: "register()\nraise SystemExit(3)", want: "exit code 3", gets: clean, gettingOn: "3.10"},
	{name: "BaseException in a block", source: "with register(): raise BaseException", want: "BaseException", gets: clean},
}

const noHooks = "ROLLCALL_PYTHON_HOOKS=0"

const nodePrelude = `import { connectFromEnv, Failure } from '@rollcall/client/node';
const client = await connectFromEnv();
await client.register({ service: 'guest' });
`

var nodeEndings = []ending{
	{name: "close", source: "await client.close()", want: clean},
	{name: "exception", source: "setTimeout(() => { throw new Error('a bug') })", want: `^uncaught exception: Error at main\.m?js:\d+$`},
	{name: "rejection", source: "Promise.reject(new Error('a bug'))", want: `^unhandled rejection: Error at main\.m?js:\d+$`},
	{name: "own reason", source: "setTimeout(() => { throw new Failure('no database') })", want: "^uncaught exception: no database$"},
	{name: "exception under lead", source: "await client.lead('a', () => { throw new Error('a bug') }).catch(() => client.close())", want: `^Error at main\.m?js:\d+$`},
	{name: "SIGTERM and exit 1", source: "process.on('SIGTERM', () => client.close().then(() => process.exit(1))); console.log('ready')", act: terminate, want: clean},
	{name: "the recipe with a timer", args: "recipe.js", act: terminateServer, want: clean},

	{name: "SIGTERM without a handler", source: "console.log('ready')", act: terminate, want: clean, gets: expires},
	{name: "process.exit", source: "process.exit(0)", want: clean, gets: expires},
}

var goEndings = []ending{
	{name: "Leave", want: clean, main: func(c *clientsdk.Client) { withLease(c, func() {}) }},
	{name: "panic with Leave", want: "panic in .*crash", main: func(c *clientsdk.Client) { withLease(c, crash) }},
	{name: "panic under Lead", want: "panic in .*crash", main: func(c *clientsdk.Client) {
		_ = c.Lead(context.Background(), "a", func(context.Context, uint64) error { crash(); return nil })
	}},
	{name: "recovered panic with Release", want: clean, main: func(c *clientsdk.Client) {
		defer func() { _ = recover() }()
		withLock(c, crash)
	}},
	{name: "the recipe in a goroutine", act: terminateServer, want: clean},

	{name: "SIGTERM without a handler", act: terminate, want: clean, gets: expires, main: func(c *clientsdk.Client) {
		withLease(c, func() { say("ready", ""); time.Sleep(time.Hour) })
	}},
	{name: "os.Exit", want: clean, gets: expires, main: func(c *clientsdk.Client) { withLease(c, func() { os.Exit(0) }) }},
	{name: "panic with Release", want: "panic", gets: clean, main: func(c *clientsdk.Client) { withLock(c, crash) }},
	{name: "recovered panic with Leave", want: clean, gets: "panic in", main: func(c *clientsdk.Client) {
		defer func() { _ = recover() }()
		withLease(c, crash)
	}},
}

func crash() { panic("a bug") }

func withLease(c *clientsdk.Client, work func()) {
	if lease, err := c.Register(context.Background(), clientsdk.Registration{Service: "guest"}); err == nil {
		defer lease.Leave(context.Background()) //nolint:errcheck // the test checks the result
		work()
	}
}

func withLock(c *clientsdk.Client, work func()) {
	if lock, err := c.Acquire(context.Background(), "a"); err == nil {
		defer lock.Release(context.Background()) //nolint:errcheck // the test checks the result
		work()
	}
}
