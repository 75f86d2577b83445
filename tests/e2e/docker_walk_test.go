//go:build e2e_docker

package e2e_test

import (
	"fmt"
	"net/http"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// The ports that compose.dns.yaml publishes.
var publishedDNS = []string{"8601", "8602", "8603"}

// TestComposeWalk pastes the section "See who is alive" of containers.md into a shell. The short form
// kills n1, which the page's commands use at first. FULL=1 kills each node in turn.
func TestComposeWalk(t *testing.T) {
	testenv.NeedPrograms(t, "curl", "dig")
	program := findComposeV2(t)
	c := newCompose(t)
	prelude := c.copyComposeFiles(program)
	blocks := readConsole(t, filepath.Join(c.root, "docs/operating/containers.md"), "See who is alive")
	start, walk := blocks[0], slices.Concat(blocks[1:]...)

	paste(t, prelude, []consoleStep{{
		command: `docker compose config | sed -n 's/ *published: //p' | xargs`,
		output:  "7700 7710 7720",
	}})

	paste(t, prelude, start)
	for _, leader := range testenv.Length([]string{"n1"}, []string{"n1", "n2", "n3"}) {
		c.makeLeader(leader)
		startedAt := c.inspect(leader, "{{.State.StartedAt}}")
		paste(t, prelude, walk)

		if got := c.inspect(leader, "{{.State.StartedAt}}"); got == startedAt {
			t.Errorf("the leader %s has run since %s, want it killed and restarted", leader, got)
		}
		// The walk ends with a plain `docker compose up`, which must keep DNS.
		awaitDNS(t, "10.0.0.1")
	}

	paste(t, prelude, []consoleStep{
		{command: `sed -i '/^COMPOSE_FILE=/s|$|:deploy/compose.hosts.yaml|' .env`},
		{command: `echo ROLLCALL_ALLOWED_HOSTS=rollcall.example >> .env`},
		{command: `docker compose up -d --wait`},
	})
	checkAllowedHost(t, "rollcall.example:7700")
}

// copyComposeFiles keeps the walk's .env out of the checkout. It returns the lines that put a shell
// beside the copies, with the test's project and image, and with program as `docker compose`.
func (c *compose) copyComposeFiles(program []string) (prelude string) {
	c.t.Helper()
	dir := c.t.TempDir()
	c.run("sh", "-c", `mkdir "$0/deploy" && cp deploy/compose*.yaml "$0/deploy" && cp compose.yaml "$0"`, dir)

	return fmt.Sprintf(`cd '%s'
		unset COMPOSE_FILE
		export COMPOSE_PROJECT_NAME=%s ROLLCALL_IMAGE=%[2]s:test
		docker() { [ "$1" = compose ]; shift; command %s "$@"; }`, dir, c.project, strings.Join(program, " "))
}

func (c *compose) makeLeader(service string) {
	c.t.Helper()
	if leader, _ := c.leader(); leader != service {
		c.run(rollcall, "cluster", "transfer", service, "--addr", strings.Join(published, ","))
	}
	eventually(c.t, patience, service+" leads", func() bool {
		leader, _ := c.leader()
		return leader == service
	})
}

// awaitDNS waits until every node returns one address for the service web, over UDP and TCP.
func awaitDNS(t *testing.T, want string) {
	t.Helper()
	for _, port := range publishedDNS {
		for _, protocol := range []string{"+notcp", "+tcp"} {
			testenv.Poller{Interval: 100 * time.Millisecond}.Retry(t, patience, func() error {
				dig := exec.Command("dig", "@127.0.0.1", "-p", port, protocol, "+short", "+timeout=1", "web.service.rollcall")
				out, _ := dig.CombinedOutput() // the output has the error
				if got := strings.TrimSpace(string(out)); got != want {
					return fmt.Errorf("%s: got %q, want %q", dig, got, want)
				}
				return nil
			})
		}
	}
}

// checkAllowedHost sends the request of deploy/integrations/prometheus.yml to every node.
func checkAllowedHost(t *testing.T, host string) {
	t.Helper()
	for _, endpoint := range published {
		request, err := http.NewRequestWithContext(t.Context(), http.MethodGet, endpoint+"/v1/sd/prometheus?service=web", nil)
		if err != nil {
			t.Fatal(err)
		}
		request.Host = host

		response, err := http.DefaultClient.Do(request)
		if err != nil {
			t.Fatal(err)
		}
		response.Body.Close()
		if response.StatusCode != http.StatusOK {
			t.Errorf("%s as %s: got %s, want 200", endpoint, host, response.Status)
		}
	}
}
