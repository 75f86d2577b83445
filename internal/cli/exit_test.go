package cli

import (
	"bytes"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/secret"
)

func TestWrongUsageExitsWith2(t *testing.T) {
	for line, want := range map[string]string{
		"":                                       "Usage:",
		"aliv":                                   "did you mean alive",
		"frobnicate":                             `unknown command "frobnicate"`,
		"cluster":                                "Usage:",
		"cluster frobnicate":                     `unknown command "frobnicate"`,
		"alive --frobnicate":                     "unknown flag: --frobnicate",
		"alive a b":                              "rollcall: alive wants [SERVICE], got 2 arguments",
		"why":                                    "rollcall: why wants ID|NAME, got 0 arguments",
		"services x":                             "services wants no argument, got 1 argument;",
		"alive -o xml":                           `output "xml"`,
		"alive --meta x":                         `meta "x": want KEY=VALUE`,
		"alive --watch --meta a=b":               "--watch and --meta exclude each other",
		"alive --watch --consistency leader":     "--watch and --consistency exclude each other",
		"alive --watch --min-revision 7":         "--watch and --min-revision exclude each other",
		"alive --watch --max-stale 1s":           "--watch and --max-stale exclude each other",
		"alive --at soon":                        `at "soon"`,
		"alive --at 1m --at-revision 1":          "exclude each other",
		"history":                                "wants ID",
		"history a --watch --cursor x":           "--watch and --cursor exclude each other",
		"alive --addr ftp://x":                   "neither http nor https",
		"alive --addr=":                          "addr is empty",
		"run --addr= --address :80 -- true":      "addr is empty",
		"alive --timeout soon":                   "invalid argument",
		"register x --address h:p":               "want a port",
		"register x --address h:1:2":             "want HOST:PORT",
		"run --service web":                      "run needs a command",
		"run --check udp://x:1 -- sh":            "want tcp:// or http://",
		"run --check nonsense -- sh":             "want tcp://HOST:PORT",
		"run --grace 1s -- sh":                   "--grace needs --exclusive",
		"run --start-timeout 1s -- sh":           "--start-timeout needs --check",
		"run --drain-wait -1s -- sh":             "--drain-wait must be 0 or more",
		"run --stop-timeout 1s -- sh":            "--stop-timeout needs --check",
		"lock job sh":                            "lock needs a name, then -- and a command",
		"lock -- sh -c":                          "lock needs a name",
		"lock job --":                            "lock needs a name",
		"lock job --wait -1s -- sh":              "want 0 or more",
		"lock job --limit 0 -- sh":               "want 1 to 1000",
		"lock job --ttl 2s --grace 2s -- sh":     "at most half of the TTL",
		"lock job --grace -1s -- sh":             "want more than 0",
		"lock job --address h:p -- sh":           "want a port",
		"locks --watch":                          "needs the name of a lock",
		"locks job --watch --max-stale 1s":       "--watch excludes",
		"healthcheck --ready --live":             "exclude each other",
		"incidents dismiss web":                  "not the number of an incident",
		"incidents --since yesterday":            `since "yesterday"`,
		"incidents dismiss":                      "either the IDs of incidents or --all",
		"incidents dismiss 1 --all":              "either the IDs of incidents or --all",
		"silence list":                           "without a name it lists",
		"silence --for 2h":                       "exactly one of NAME",
		"silence db1 --tag eu --for 2h":          "exactly one of NAME",
		"silence db1 --for 31d":                  "want 1s to 30d",
		"silence db1 --for 2h --from sunday":     `--from "sunday"`,
		"silence db1 --for 2h --tz UTC":          "wants --from or --schedule",
		"silence db1 --for 2h --from 1h --tz X":  `--tz "X"`,
		"silence a --end --from 1h --schedule x": "exclude each other",
		"expect web":                             "expect wants service, machine",
		"expect node n1":                         "expect wants service, machine",
		"expect service web --prune":             "--prune needs --file",
		"bench --mode other":                     `mode "other"`,
		"bench watch --every 0s":                 "must be more than 0",
		"bench watch --watchers -1":              "watchers -1",
		"bench mail --body 1":                    "body 1",
		"bench mail --senders 0":                 "must be more than 0",
		"bench idle --kind poll":                 `kind "poll"`,
		"bench idle --hold 0s":                   "must be more than 0",
		"bench scale --voters 2":                 "2 voters",
		"bench scale --cost http_beat":           "want NAME=VALUE",
		"bench scale --cost beer=1":              "no unit cost has that name",
		"bench frobnicate":                       "wants no argument",
		"bench --mode session --codec binary":    "a session has json or cbor",
		"bench --workers 0":                      "must be more than 0",
		"bench --duration 0s":                    "must be more than 0",
		"server --node-id a/b":                   `node-id "a/b"`,
		"server --node-id a":                     "data-dir is not set",
		"dev --max-voters 2":                     "want 1, 3 or 5",
		"server --log-level loud":                `log-level "loud"`,
		"server --log-format xml":                `log-format "xml"`,
		"server --config /nonexistent":           "read configuration",
	} {
		t.Run(line, func(t *testing.T) {
			var out, errOut bytes.Buffer
			if code := rollcall.Exec(strings.Fields(line), &out, &errOut); code != exit.Usage {
				t.Errorf("exit code %d, want 2", code)
			}
			if out.Len() > 0 || !strings.Contains(errOut.String(), want) {
				t.Errorf("stdout %q, stderr %q, want %q", out.String(), errOut.String(), want)
			}
		})
	}
}

func TestUnreachableClusterFailsWithAHint(t *testing.T) {
	t.Setenv("ROLLCALL_ADDR", "127.0.0.1:1")
	var out, errOut bytes.Buffer
	if code := rollcall.Exec([]string{"services"}, &out, &errOut); code != exit.Failed {
		t.Errorf("exit code %d, want 1", code)
	}
	if !strings.Contains(errOut.String(), "Is a node running?") {
		t.Errorf("stderr %q", errOut.String())
	}
}

// TestRefusalOfAProxyHasAdvice: the status alone would look like the answer of a node.
func TestRefusalOfAProxyHasAdvice(t *testing.T) {
	for status, want := range map[int]string{401: "ROLLCALL_TOKEN", 403: "--addr", 404: "--addr", 502: "whether it reaches the nodes"} {
		proxy := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(status)
			fmt.Fprint(w, "<html>refused</html>")
		}))
		defer proxy.Close()
		t.Setenv("ROLLCALL_ADDR", proxy.URL)
		for _, command := range []string{"services", "doctor"} {
			out, said := rollcall.Run(t, exit.Failed, command)
			if text := out + said; !strings.Contains(text, want) || strings.Contains(text, "html") {
				t.Errorf("%s after %d: %s", command, status, text)
			}
		}
	}
}

// TestEnvironmentIsTrimmed: the command reads the environment as the SDK does.
func TestEnvironmentIsTrimmed(t *testing.T) {
	f := clitest.StartFake(t, map[string]string{"GET /v1/services": `{"services":[]}`})
	t.Setenv("ROLLCALL_ADDR", " "+os.Getenv("ROLLCALL_ADDR")+" ,, ")
	t.Setenv("ROLLCALL_TOKEN", "secret\n")
	rollcall.Run(t, exit.Done, "services", "-o", "json")
	if len(f.RequestLines()) != 1 {
		t.Errorf("asked %q", f.RequestLines())
	}
	t.Setenv("ROLLCALL_ADDR", " , ")
	rollcall.Run(t, exit.Usage, "services")
}

func TestUnknownMessageExitsWith3(t *testing.T) {
	clitest.StartFake(t, nil)
	rollcall.Run(t, exit.NotAlive, "mailbox", "message", "web-1", "m1")
	rollcall.Run(t, exit.NotAlive, "history", "web-1")
}

func TestCredentialsInTheWrongPlaceAreNotRepeated(t *testing.T) {
	credential := wire.NewCredential(wire.Pin{1})
	token, clusterSecret := credential.Text(), secret.New()
	f := clitest.StartFake(t, map[string]string{"DELETE /v1/tokens/" + credential.ID: `{}`})
	t.Setenv("ROLLCALL_TOKEN", token)
	for line, code := range map[string]int{
		"token revoke " + token:                         exit.Done,
		"token revoke " + token[:60]:                    exit.Usage,
		"token " + token:                                exit.Usage,
		"token repin " + token:                          exit.Usage,
		"alive --token-file " + token:                   exit.Usage,
		"alive --token=" + token:                        exit.Usage,
		"alive --help":                                  exit.Done,
		"secret show " + clusterSecret:                  exit.Usage,
		"secret show ca --secret-file " + clusterSecret: exit.Usage,
	} {
		out, errOut := rollcall.Run(t, code, strings.Fields(line)...)
		if text := out + errOut; strings.Contains(text, token[20:40]) || strings.Contains(text, clusterSecret[20:40]) {
			t.Errorf("%s printed %q", line, text)
		}
	}
	clitest.CheckLines(t, f.RequestLines(), "DELETE /v1/tokens/"+credential.ID)
}
