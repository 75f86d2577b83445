//go:build e2e

package e2e_test

import (
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

func TestOnlyTheReleaseThatNeverComesUpPages(t *testing.T) {
	t.Parallel()
	g := newCronGuide(t)
	serve := func(service string) (stop func()) {
		cmd := g.command("exec rollcall run --service " + service + " --address 127.0.0.1:8080 -- sleep 600")
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = cmd.Wait() })

		eventually(t, time.Minute, service+" is listed", func() bool {
			return g.command("rollcall alive --state alive "+service).Run() == nil
		})
		return func() { _ = cmd.Process.Signal(syscall.SIGTERM); _ = cmd.Wait() }
	}

	// The services that must stay quiet go first, so their grace periods are over when web pages.
	g.sh(0, "rollcall run --service report --address 127.0.0.1:8080 -- sleep 1")
	g.sh(0, "rollcall expect service preview --min 0")
	serve("preview")()
	serve("shop")()
	defer serve("shop")()
	serve("web")()

	g.awaitAlert("critical: web is down")
	g.mu.Lock()
	alerts := g.alerts
	g.mu.Unlock()
	if !strings.Contains(alerts, "rollcall expect service web --min 0") || regexp.MustCompile("report|preview|shop").MatchString(alerts) {
		t.Fatalf("got the alerts %q, want one about web that names --min 0", alerts)
	}

	g.sh(0, regexp.MustCompile(`rollcall incidents dismiss \d+`).FindString(alerts))
	g.awaitAlert("service web was dismissed")

	var open wire.Incidents
	if get(g.nodes[0].endpoint(), wire.PathIncidents, &open); open.Open != 0 {
		t.Errorf("got the open incidents %+v, want none", open.Incidents)
	}
}
