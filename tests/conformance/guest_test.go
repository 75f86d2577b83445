//go:build deploy && linux

package conformance_test

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// TestEndings runs each program of endings_test.go. It must end, and leave the right record of its leases.
func TestEndings(t *testing.T) {
	repo, err := filepath.Abs(root)
	must(t, err)
	testenv.NeedPrograms(t, "node", repo+"/dist/endings/3.10/bin/python", repo+"/dist/endings/3.14/bin/python")

	// No lease expires during the test.
	cluster := clustertest.New(t, localcluster.Config{Binary: rollcall, Size: 1, Args: []string{"--default-ttl", "10m"}}).Start()
	must(t, cluster.WaitReady(t.Context()))

	each := func(language string, endings []ending, prepare func(*guest) []string) {
		for _, e := range endings {
			t.Run(language+"/"+e.name, func(t *testing.T) {
				t.Parallel()
				g := &guest{T: t, ending: e, repo: repo, dir: t.TempDir()}
				g.start(cluster.Endpoints()[0], prepare(g))
				g.expectEnd(language)
			})
		}
	}
	each("go", goEndings, (*guest).prepareGo)
	each("js", nodeEndings, (*guest).prepareNode)
	for _, version := range []string{"3.10", "3.14"} {
		endings := slices.DeleteFunc(allPythonEndings(), func(e ending) bool { return e.anyPython && version != "3.10" && !testenv.Full() })
		each(version, endings, func(g *guest) []string {
			g.write("main.py", pythonPrelude+g.source+"\n")
			return append([]string{repo + "/dist/endings/" + version + "/bin/python", "-u"}, strings.Fields(cmp.Or(g.args, "main.py"))...)
		})
	}
}

func allPythonEndings() []ending {
	all := slices.Clone(pythonEndings)
	add := func(endings []ending, form, before, indent, after string) {
		for _, e := range endings {
			e.name, e.source = form+"/"+e.name, before+strings.ReplaceAll("\n"+e.source, "\n", "\n"+indent)+after
			e.anyPython = form == "block"
			all = append(all, e)
		}
	}

	add(inAndOutOfABlock, "no block", "register()", "", "")
	add(inAndOutOfABlock, "block", "with register():", "    ", "")
	for _, method := range testenv.Length([]string{"fork"}, []string{"fork", "spawn", "forkserver"}) {
		add(inAChild, method, "def child():\n    register()", "    ", `
if __name__ == "__main__":
    import multiprocessing
    multiprocessing.get_context("`+method+`").Process(target=child).start()
    signal.signal(signal.SIGINT, signal.SIG_IGN)`)
	}
	return all
}

// runGoEnding is the main function of a program in goEndings.
func runGoEnding(name string) {
	client, err := clientsdk.New(clientsdk.ConfigFromEnv())
	if err != nil {
		panic(err)
	}
	goEndings[slices.IndexFunc(goEndings, func(e ending) bool { return e.name == name })].main(client)
}

// guest is the process of one ending, in its own namespace.
type guest struct {
	*testing.T
	ending
	repo, dir string

	process *localcluster.Process
	admin   *clientsdk.Client
}

func (g *guest) write(name, text string) {
	must(g.T, os.WriteFile(filepath.Join(g.dir, name), []byte(text), 0o600))
}

// recipe returns the block of code on a page that has the text, with a free port.
func (g *guest) recipe(page, text string) string {
	content, err := os.ReadFile(filepath.Join(g.repo, page))
	must(g.T, err)

	for _, block := range regexp.MustCompile("(?s)```\\w+\n(.*?)```").FindAllStringSubmatch(string(content), -1) {
		if strings.Contains(block[1], text) {
			return strings.ReplaceAll(block[1], "8080", strconv.Itoa(clustertest.Port(g)))
		}
	}
	g.Fatalf("%s has no block with %q", page, text)
	return ""
}

func (g *guest) prepareGo() []string {
	if g.main != nil {
		return []string{"/proc/self/exe", "ending", g.name}
	}

	g.write("main.go", `package main
import ("context"; "log"; "net/http"; "os"; "time"; "github.com/rollcall/rollcall/clientsdk")
var handler, _ = http.NotFoundHandler(), os.Args
func main() { go serve(); time.Sleep(time.Hour) }
func serve() {`+g.recipe("docs/guides/sdk.md", "client.Serve(")+"}")
	clustertest.Output(g, exec.Command("go", "build", "-ldflags=-s", "-o", g.dir+"/main", g.dir+"/main.go"))
	return []string{g.dir + "/main"}
}

func (g *guest) prepareNode() []string {
	must(g.T, os.MkdirAll(g.dir+"/node_modules/@rollcall", 0o700))
	must(g.T, os.Symlink(g.repo+"/clientsdk/js", g.dir+"/node_modules/@rollcall/client"))

	g.write("package.json", `{"type": "module"}`)
	g.write("main.js", nodePrelude+g.source)
	g.write("recipe.js", g.recipe("clientsdk/js/README.md", "client.serve("))
	g.write("app.js", "setInterval(() => {}, 1000); export const handler = () => {};")
	return []string{"node", cmp.Or(g.args, "main.js")}
}

func (g *guest) start(endpoint string, command []string) {
	namespace := strings.ToLower(rand.Text())
	var err error
	g.admin, err = clientsdk.New(clientsdk.Config{Endpoints: []string{endpoint}, Namespace: namespace})
	must(g.T, err)

	// The frameworks are pure Python, and conda-forge has no Celery for 3.14. So both versions use those of 3.10.
	path := g.repo + "/clientsdk/python/src:" + g.repo + "/dist/endings/3.10/lib/python3.10/site-packages"
	cmd := localcluster.Command(command[0], command[1:]...)
	cmd.Dir = g.dir
	cmd.Env = append(cmd.Env, "ROLLCALL_ADDR="+endpoint, "ROLLCALL_NS="+namespace, "PYTHONPATH="+path, "PYTHONUNBUFFERED=1")
	cmd.Env = append(cmd.Env, "PYTHONDONTWRITEBYTECODE=", "NODE_EXTRA_CA_CERTS=") // these slow down each start
	cmd.Env = append(cmd.Env, strings.Fields(g.env)...)
	g.process = clustertest.StartProcess(g, g.name, cmd)

	group := -g.process.PID()
	g.Cleanup(func() {
		g.admin.Close()
		if g.Failed() {
			_ = syscall.Kill(group, syscall.SIGKILL)
		}
	})
}

func (g *guest) await(what string, condition func() bool) {
	g.Helper()
	testenv.Poller{Interval: 20 * time.Millisecond}.Eventually(g, timeout, what, condition)
}

func (g *guest) logged(text string) bool {
	log, err := os.ReadFile(g.process.LogFile)
	must(g.T, err)
	return strings.Contains(string(log), text)
}

func (g *guest) awaitReady() { g.await("it is ready", func() bool { return g.logged("ready") }) }

// ctrlC signals the whole process group, as a terminal does.
func ctrlC(g *guest) {
	g.awaitReady()
	must(g.T, syscall.Kill(-g.process.PID(), syscall.SIGINT))
}

func terminate(g *guest) {
	g.awaitReady()
	g.process.Signal(syscall.SIGTERM)
}

func terminateServer(g *guest) {
	g.await("it is listed", func() bool { return g.result() == expires })
	g.process.Signal(syscall.SIGTERM)
}

// save makes a reloader restart its child, which logs the text when it has loaded. The new program just exits.
func save(text string) func(*guest) {
	return func(g *guest) {
		g.await("it starts", func() bool { return g.logged(text) })
		g.write("main.py", "raise SystemExit")

		// The reloader misses a change before its first look at the file.
		saved := time.Now()
		g.await("it restarts", func() bool {
			saved = saved.Add(time.Second)
			must(g.T, os.Chtimes(g.dir+"/main.py", saved, saved))
			return isClosed(g.process.Done())
		})
	}
}

// result returns the reason of a failure, or else expires or clean. It is empty if there has been no lease.
func (g *guest) result() string {
	var page wire.Events
	_, _, err := g.admin.Do(g.Context(), http.MethodGet, wire.PathEvents, nil, nil, &page)
	must(g.T, err)

	seen, result := make(map[string]bool), ""
	for _, e := range page.Events { // the newest first
		switch {
		case e.Certificate != nil && e.Certificate.Failed:
			return e.Certificate.Reason
		case e.Certificate != nil:
			result = cmp.Or(result, clean)
		case !seen[e.ID]:
			result = expires
		}
		seen[e.ID] = true
	}
	return result
}

func (g *guest) expectEnd(language string) {
	if g.act != nil {
		g.act(g)
	}
	g.await("the process ends", func() bool { return isClosed(g.process.Done()) })

	want := g.want
	if g.gets != "" && cmp.Or(g.gettingOn, language) == language {
		want = g.gets
	}
	clustertest.Await(g, timeout, func(context.Context) error {
		if got := g.result(); !regexp.MustCompile(want).MatchString(got) {
			return fmt.Errorf("the result is %q, want %q", got, want)
		}
		return nil
	})
}
