package manual_test

import (
	"os"
	"strings"
	"sync"
	"testing"
	"testing/fstest"
)

// foreignNames look like names of this project, but belong to something else.
var foreignNames = []string{
	"EventSource", "readyState", "WebSocket", // browsers
	"connectFromEnv", "drainDelay", "getTicket", "Infinity", "RangeError", "RollcallError", "shallowRef", // JavaScript
	"AsyncLocalStorage", "uncaughtExceptionMonitor", "reportErrors",
	"AbortSignal", "signal.throwIfAborted", "onRetry", "onError", "onMessage", "onMissed", "idleAfter", "watchStatus", "setIdle", "useRoom", "useFriends", "useStatus", "useConnection",
	"Exception", "KeyboardInterrupt", "RuntimeError", "LeaseLostError", "LockLostError", "LockedError", "UnavailableError", "rollcall.aio.Client", "rollcall.Failure", // Python
	"grpc.WithAuthority", "grpc.WithIdleTimeout", // grpc-go
	"OnCalendar", "RandomizedDelaySec", "AccuracySec", "friL", // systemd, cron
	"concurrency.Mutex", // etcd
	"NoSync",            // bbolt
	"VerifyLeader",      // hashicorp/raft
	"Ki", "KiB", "Web",  // values in examples
	"--nodes",                                         // docs/examples/chat
	"tlsSecret", "notifySecret", "podMonitor.enabled", // the Helm chart
	"extraEnv", "extraVolumes", "extraVolumeMounts", "initContainers", "nodeSelector", "spread.keepApart", "quorumWaitSeconds",
}

// TestPagesNameOnlyWhatExists checks every Markdown file of the project: its links, and the
// Go names, paths, commands, flags, variables and make targets in its code.
func TestPagesNameOnlyWhatExists(t *testing.T) {
	for _, mistake := range project(t).check(foreignNames) {
		t.Error(mistake)
	}
}

var readProject = sync.OnceValues(func() (*repository, error) { return readRepository(os.DirFS(checkout)) })

func project(t *testing.T) *repository {
	t.Helper()
	r, err := readProject()
	if err != nil {
		t.Fatal(err)
	}
	if p := r.pages["docs/internals/testing.md"]; p == nil || len(p.spans) < 50 {
		t.Fatal("docs/internals/testing.md is missing or has few code spans: were the pages read?")
	}
	return r
}

// sampleFiles is a small repository, to which TestMistakesAreFound adds a page.
var sampleFiles = map[string]string{
	"Makefile":  "test: build\n\tROLLCALL_IMAGE=x go test\n",
	"README.md": "# The `State`, and *more*\n## Twice\n## Twice\n```sh\n# comment\n```\n",
	"core/state.go": `package core
		type State struct{ Leases int }
		func (s *State[T]) ApplyEntry() { errors.Is(tickLoop(), "ROLLCALL_SAMPLE", "Accept") }
		func tickLoop() {}`,
	"core/state_test.go":   `package core; func TestState() { t.Setenv("ROLLCALL_ADRR", "Typo") }`,
	"other/other_test.go":  `package other; func TestOther() { os.Getenv("ROLLCALL_SEEDS") }`,
	"docs/images/view.png": "",
}

func TestMistakesAreFound(t *testing.T) {
	// In these pages an apostrophe stands for a backtick.
	for _, c := range []struct{ text, want string }{
		{"[a](../README.md#the-state-and-more) [b](../README.md#twice-1) ![c](images/view.png) [d](https://x.example/y)", ""},
		{"# Top\n[a](#top) '[b](gone)'\n'''\n[c](gone.md) 'Gone'\n'''", ""},
		{"[a](gone.md)", "1: no file gone.md"},
		{"\n![a](images/gone.png)", "2: no file images/gone.png"},
		{`<img src="gone.png">`, "1: no file gone.png"},
		{"[a](#gone)", "1: no heading #gone"},
		{"[a](../README.md#twice-2)", "1: no heading ../README.md#twice-2"},
		{"[a](../README.md#comment)", "1: no heading ../README.md#comment"},

		{"'*core.State' 'State.Leases' 'core.State.ApplyEntry' 'state.ApplyEntry(e)' 'tickLoop' 'errors.Is'", ""},
		{"'Accept' 'state.db' 'FILE.lock' 'TTL' 'TestOther' 'core' 'TestState/sub'", ""},
		{"'two\nlines' and 'State.Apply'", "2: no Go name State.Apply"},
		{"'other.State'", "1: no Go name other.State"},
		{"'core.TTL'", "1: no Go name core.TTL"},
		{"'tickClock()'", "1: no Go name tickClock"},
		{"| removed | use |\n| --- | --- |\n| 'State.Old' | 'State.New' |", "3: no Go name State.New"},
		{"| name | use |\n| --- | --- |\n| 'State.Old' | 'State' |", "3: no Go name State.Old"},
		{"'Typo'", "1: no Go name Typo"},
		{"'TestGone'", "1: no Go name TestGone"},
		{"'core' 'TestOther'", "1: no test in core named TestOther"},

		{"'core/state.go' 'core/*.go' 'state.go' 'docs/images/' 'go test ./core/... ./core/NAME' 'text/html'", ""},
		{"'core/gone'", "1: no path core/gone"},
		{"'gone.go'", "1: no path gone.go"},
		{"'coer/state.go'", "1: no path coer/state.go"},
		{"'''sh\ngo test ./core/gone/...\n'''", "2: no path ./core/gone/..."},

		{"'SEEDS=1 make test ROUNDS=2'", ""},
		{"'''console\n$ make test && make tset # make it so\nmake output\n'''", "2: no make target tset"},

		{"'rollcall cluster restore f --force' 'restore --force' '--force' 'rollcall --version' 'git fetch --tags'", ""},
		{"'rollcall run --id x -- web --port 1' 'rollcall mailbox web-1' 'rollcall alive web | jq --raw-output'", ""},
		{"'rollcall alive --force'", "1: no flag of rollcall alive named --force"},
		{"'cluster backup f --yes'", "1: no flag of rollcall cluster backup named --yes"},
		{"'--ttl 1s --gone=1'", "1: no flag --gone"},
		{"'rollcall cluster gone'", "1: no command rollcall cluster gone"},
		{"'bin/rollcall gone --force'", "1: no command rollcall gone"},
		{"'''sh\nA=$(go run ./cmd/rollcall token create \\\n  --force)\n'''", "2: no flag of rollcall token create named --force"},

		{"'ROLLCALL_SAMPLE' 'ROLLCALL_SEEDS=1' 'ROLLCALL_IMAGE' 'ROLLCALL_DATA_DIR' 'ROLLCALL_*'", ""},
		{"'''sh\necho $ROLLCALL_ADRR\n'''", "2: no variable ROLLCALL_ADRR"},
	} {
		want := ""
		if c.want != "" {
			want = "docs/page.md:" + c.want
		}
		if got := checkSample(t, c.text); got != want {
			t.Errorf("%q:\n got %q\nwant %q", c.text, got, want)
		}
	}
}

func TestFlagsInARowBelongToItsCommand(t *testing.T) {
	r := &repository{variables: map[string]bool{}, pages: map[string]*page{}}
	r.addCommands()
	const cliPage = "docs/reference/cli.md"
	r.pages[cliPage] = parsePage(cliPage, "| `rollcall drain ID` | `--undo`, `--force` |")
	want := cliPage + ":1: no flag of rollcall drain named --force"
	if got := strings.Join(r.check(nil), "\n"); got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func TestExceptionsMustBeNeeded(t *testing.T) {
	if got, want := checkSample(t, "'Foreign' 'State'", "Foreign", "State"), "no page needs the exception State"; got != want {
		t.Errorf("got %q, want %q", got, want)
	}
}

func checkSample(t *testing.T, text string, exceptions ...string) string {
	t.Helper()
	files := fstest.MapFS{"docs/page.md": {Data: []byte(strings.ReplaceAll(text, "'", "`"))}}
	for name, text := range sampleFiles {
		files[name] = &fstest.MapFile{Data: []byte(text)}
	}
	r, err := readRepository(files)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Join(r.check(exceptions), "\n")
}
