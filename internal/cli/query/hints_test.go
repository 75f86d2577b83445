package query

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/exit"
)

func TestAliveTellsAFailingCheckFromPlannedWork(t *testing.T) {
	clitest.StartFake(t, map[string]string{
		"GET /v1/alive": `{"alive":[{"id":"a","state":"draining","check":{"status":"critical","output":"refused"}},{"id":"b","state":"draining"}]}`,
	})
	if _, hint := rollcall.RunOnTerminal(t, exit.Done, "alive"); !strings.Contains(hint, "unhealthy, and draining because a check fails: a;") {
		t.Errorf("the hint is %q", hint)
	}

	out, _ := rollcall.Run(t, exit.Done, "alive", "-o", "wide")
	if rows := strings.Split(out, "\n"); !strings.HasSuffix(rows[1], "unhealthy") || !strings.Contains(rows[1], "draining") || strings.Contains(rows[2], "unhealthy") {
		t.Errorf("the table is\n%s", out)
	}
}

func TestAlivePointsToTheWatchersOfAService(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Query().Get("service") == "shop:watched" {
			fmt.Fprint(w, `{"alive":[{"ns":"default","id":"shop@east"}]}`)
		} else {
			fmt.Fprint(w, `{}`)
		}
	}))
	defer node.Close()
	t.Setenv("ROLLCALL_ADDR", node.URL)

	for name, want := range map[string]string{
		"shop": "rollcall: agents watch shop: for its watchers, see rollcall alive shop:watched\nrollcall: nobody is alive in shop\n",
		"web":  "rollcall: nobody is alive in web\n",
	} {
		if _, got := rollcall.RunOnTerminal(t, exit.NotAlive, "alive", name); got != want {
			t.Errorf("got %q, want %q", got, want)
		}
	}
}

func TestFailedRequestForAHintCausesNoError(t *testing.T) {
	clitest.StartFake(t, map[string]string{
		"GET /v1/services": `{"services":[{"service":"lobby","alive":1,"owners":1}]}`,
		"GET /v1/owners":   `{"owners":[{"owner":"ann"}]}`,
		"GET /v1/alive":    `{"alive":[]}`,
	})
	for _, line := range []string{"services", "services -o wide", "owners -o wide"} {
		if _, errOut := rollcall.RunOnTerminal(t, exit.Done, strings.Fields(line)...); errOut != "" {
			t.Errorf("%s: %q", line, errOut)
		}
	}

	if _, errOut := rollcall.RunOnTerminal(t, exit.NotAlive, "alive", "web"); errOut != "rollcall: nobody is alive in web\n" {
		t.Errorf("alive: %q", errOut)
	}
}

func TestAHintThatNobodySeesCostsNoRequest(t *testing.T) {
	for line, code := range map[string]int{"services": exit.Done, "owners": exit.Done, "locks": exit.Done, "locks job": exit.Done, "alive web": exit.NotAlive} {
		node := clitest.StartFake(t, map[string]string{
			"GET /v1/services":  `{"services":[{"service":"web","alive":1}]}`,
			"GET /v1/owners":    `{"owners":[]}`,
			"GET /v1/locks":     `{"locks":[]}`,
			"GET /v1/locks/job": `{"name":"job"}`,
			"GET /v1/alive":     `{"alive":[]}`,
		})
		if rollcall.Run(t, code, strings.Fields(line)...); len(node.RequestLines()) != 1 {
			t.Errorf("%s in a pipe: %q", line, node.RequestLines())
		}
		if rollcall.RunOnTerminal(t, code, strings.Fields(line)...); len(node.RequestLines()) <= 2 {
			t.Errorf("%s on a terminal looks for no hint", line)
		}
	}
}
