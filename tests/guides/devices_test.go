//go:build deploy && linux

package guides_test

import (
	"fmt"
	"os"
	"strings"
)

func commandValves(s *site) {
	block := func(with string) string { return s.code("devices", "sh", with) }
	valve := s.createValveTokens() + s.program("devices", "python", "move_valve")
	s.awaitEverywhere("rollcall owners")
	s.urls = s.urls[:1] // so that each command reads the writes of the one before
	s.run("rollcall register valve-8 --owner valve-8 --ttl 1h; rollcall register valve-7 --owner valve-7 --service valves --ttl 1s")
	s.await(block("--state offline") + " >offline; grep -E '^valve-7 +offline +20' offline; ! grep valve-8 offline")
	s.expectOutput("export ROLLCALL_TOKEN="+s.admin+"\n"+block("expect id"), "valve-7 is not alive")

	s.expectOutput(block("mail cancel"), `"flush"`, "is canceled", "is expired")
	s.expectOutput(block("calibrate")+"\nrollcall recv valve-8", `"calibrate"`)
	s.expectOutput(block("mailbox list"), "ID")
	last := s.run("rollcall mail list valve-7 -o json | jq -er '.messages[2].id'")
	s.expectOutput("rollcall mail show valve-7 "+last, "is pending", `"close"`)

	s.run("touch stuck")
	s.start(valve)
	s.await("rollcall mail show valve-7 " + last + " | grep acked")
	s.run(`test "$(xargs <moves)" = "calibrate open close"; test ! -e stuck`)
	s.expectOutput("rollcall mail cancel valve-7 "+last+" 2>&1 || echo exit $?", "too late", "exit 1")

	s.run("export ROLLCALL_TOKEN=" + s.admin + "\nrollcall evict valve-8")
	s.expectOutput("export ROLLCALL_TOKEN="+s.admin+"\n"+block("rollcall forget"), "Removed valve-8")
	s.run(block("calibrate") + "\n" + `test "$(rollcall mail list valve-8 -o json | jq '.messages | length')" = 0`)
}

// createValveTokens gives scripts the backend's token. It returns the prefix of a command that runs on the valve.
func (s *site) createValveTokens() (onValve string) {
	if s.admin == "" {
		return ""
	}

	s.run("export ROLLCALL_TOKEN=" + s.admin + "\n" + s.code("devices", "sh", "token create"))
	s.token = s.run("cat backend.token")
	return "env -u ROLLCALL_TOKEN ROLLCALL_TOKEN_FILE=valve-7.token "
}

// runValve takes the valve of one client through a nack, a crash and a report.
func runValve(s *site, language string) {
	onValve := s.createValveTokens()
	program := onValve + s.program("devices", language, "alve(")
	s.awaitEverywhere("rollcall owners")
	send := func(command string) {
		id := s.run("rollcall send --owner valve-7 " + command + " -o json | jq -r .id")
		s.await("rollcall mail show valve-7 " + id + " | grep acked")
	}

	s.run("touch stuck")
	valve := s.start(program)
	send("open")
	valve.Kill()
	s.start(program)
	send("close")
	s.run(`test "$(xargs <moves)" = "open close"; test ! -e stuck`)

	s.run(onValve + s.program("devices", language, "pressure"))
	s.await(s.code("devices", "sh", "recv backend") + ` -o json >report; grep '"pressure": *3' report`)

	if s.admin != "" {
		s.run(`grep '"from": *"valve-7"' report`)
		s.expectNoRefusals(s.run("cut -d _ -f 2 valve-7.token"))
	}
}

// expectNoRefusals checks the audit records of all nodes for the id of a token.
func (s *site) expectNoRefusals(token string) {
	s.Helper()
	for _, node := range s.cluster.Nodes {
		log, err := os.ReadFile(node.LogFile)
		check(s.T, err)

		for line := range strings.Lines(string(log)) {
			if strings.Contains(line, "refusal") && strings.Contains(line, token) {
				s.Errorf("got a refusal in the audit log of %s, want none: %s", node.ID, line)
			}
		}
	}
}

// loseDeviceToken tries the valve's token on the rest of the fleet, and on another namespace.
func loseDeviceToken(s *site) {
	onValve := s.createValveTokens()
	s.urls = s.urls[:1] // so that each command reads the writes of the one before
	s.token = s.admin
	s.await(onValve + "rollcall register valve-7 --owner valve-7 --service valves --ttl 1h")
	s.run("rollcall register tab --ns lost-token-chat --owner ann --ttl 1h")
	epoch := s.run("rollcall register valve-8 --owner valve-8 --service valves --ttl 1h -o json | jq .epoch")
	s.run("rollcall send --owner valve-8 calibrate")

	for _, command := range []string{
		"alive", "alive valves", "alive --ns lost-token-chat", "owners", "owners --ns lost-token-chat", "services",
		"why valve-8", "owner valve-8", "history valve-8", "recv valve-8", "mailbox valve-8", "mail list valve-8", "recv backend",
		"send valve-8 open", "send --owner valve-8 open", "send --service valves open", "send --service backend open",
		"send backend open --ns lost-token-chat", "send backend open --from valve-8", "send --owner backend open --from valve-8",
		"register valve-8", "register valve-7 --owner valve-8", "register valve-7 --service postgres", "ping valve-7 --ttl 1h",
	} {
		_, err := s.execute(onValve + "rollcall " + command)
		if err == nil || !strings.Contains(err.Error(), "token "+s.run("cut -d _ -f 2 valve-7.token")) {
			s.Errorf("rollcall %s: got %v, want a refusal of the token", command, err)
		}
	}

	// Epochs are easy to guess, so a refusal must not say whose epoch it is.
	s.token = s.run("cat valve-7.token")
	batch := fmt.Sprintf(`curl -sS %s -H 'Content-Type: application/json' -d '{"beats":[[%s,1]]}' %s/v1/heartbeats`, s.curlFlags(), epoch, s.urls[0])
	if response := s.run(batch); strings.Contains(response, "valve-8") || strings.Contains(response, `"accepted":1`) {
		s.Errorf("a renewal of another valve's epoch: got %s, want a refusal without its id", response)
	}
}

func (s *site) expectOutput(script string, parts ...string) {
	s.Helper()
	out := s.run(script)
	for _, part := range parts {
		if !strings.Contains(out, part) {
			s.Errorf("%s\nprinted no %q:\n%s", script, part, out)
		}
	}
}
