//go:build deploy && linux

package guides_test

import (
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"strings"

	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

// restartWeb stands in for systemctl. It lets the check of web fail and pass again, and fails unless the
// drain outlasts both.
const restartWeb = `#!/bin/sh -e
awaitCheck() {
	until curl -fsS "$AGENT/v1/agent/checks" | grep -q "$1"; do sleep 0.1; done
	curl -fsS -X PUT "$AGENT/v1/agent/reload" # returns when the cluster has the status
}
touch down
awaitCheck critical
rm down
awaitCheck passing
rollcall alive web -o json | jq -e '.alive[0].state == "draining"'
`

var agentTokenCommand = regexp.MustCompile("`(rollcall token create [^`]*agent:NODE[^`]*)`")

// deployBesideAnAgent runs the deploy script of agent.md with the token that the page creates for the agent.
func deployBesideAnAgent(s *site) {
	web := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if _, err := os.Stat(s.dir + "/down"); err == nil {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
	}))
	defer web.Close()

	local := strings.NewReplacer("http://127.0.0.1:8000", web.URL, "interval: 2s", "interval: 1s")
	s.write("services.yaml", local.Replace(s.code("agent", "yaml", "name: web")))
	s.write("deploy", local.Replace(s.code("agent", "sh", "rollcall drain")))
	s.write("systemctl", restartWeb)

	page, err := os.ReadFile(root + "/docs/guides/agent.md")
	check(s.T, err)
	create := agentTokenCommand.FindSubmatch(page)
	if create == nil {
		s.Fatal("got no command in agent.md that creates the agent's token, want one")
	}
	node := strings.ToLower(s.run("hostname"))
	s.token = s.createToken(strings.ReplaceAll(string(create[1]), "NODE", node))

	port := clustertest.Addr(s.T)
	s.start("rollcall agent --services services.yaml --advertise 127.0.0.1 --data-dir agent --consul-addr " + port)
	s.await("rollcall wait web@" + node)

	deploy := s.start(`env PATH="$PWD:$PATH" AGENT=` + port + " ./deploy")
	if code := s.awaitExit(deploy); code != 0 {
		s.Fatalf("got the exit code %d from the deploy script, want 0", code)
	}
	s.await("curl -fsS '" + port + "/v1/health/service/web?passing' | jq -e 'length == 1'")

	writeWithoutAToken(s, port)
}

// writeWithoutAToken expects the agent of a secured cluster to refuse a write, and doctor to name both flags.
func writeWithoutAToken(s *site, port string) {
	const bothFlags = " | grep -e '--consul-token-file.*--insecure'"
	drainMachine := "-X PUT '" + port + "/v1/agent/maintenance?enable=true'"
	if s.admin == "" {
		s.run("curl -fsS " + drainMachine)
		return
	}

	s.run("curl -sS -w ' %{http_code}' " + drainMachine + bothFlags + " | grep ' 403$'")
	s.await("(ROLLCALL_TOKEN=" + s.admin + " rollcall doctor || true)" + bothFlags)
}
