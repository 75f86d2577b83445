//go:build deploy && linux

package guides_test

import "strings"

func commandValves(s *site) {
	block := func(with string) string { return s.code("devices", "sh", with) }
	valve := s.program("devices", "python", "move_valve")
	if s.admin != "" {
		s.run("export ROLLCALL_TOKEN=" + s.admin + "\n" + block("token create"))
		s.token, valve = s.run("cat backend.token"), "env ROLLCALL_TOKEN=$(cat valve-7.token) "+valve
	}
	s.awaitEverywhere("rollcall owners")
	s.urls = s.urls[:1] // so that each command reads the writes of the one before
	s.run("rollcall register valve-8 --owner valve-8 --ttl 1h; rollcall register valve-7 --owner valve-7 --service valves --ttl 1s")
	s.await(block("--state offline") + " >offline; grep -E '^valve-7 +offline +20' offline; ! grep valve-8 offline")
	s.expectOutput("export ROLLCALL_TOKEN="+s.admin+"\n"+block("expect id"), "valve-7 is not alive")

	s.expectOutput(block("mail cancel"), `"flush"`, "is canceled", "is expired")
	s.expectOutput(block("calibrate")+"\nrollcall recv valve-8", `"calibrate"`)
	s.run(block("--strict"))
	last := s.run("rollcall mail list valve-7 -o json | jq -er '.messages[2].id'")
	s.expectOutput("rollcall mail show valve-7 "+last, "is pending", "strict", `"close"`)

	s.run("touch stuck")
	s.start(valve)
	s.await("rollcall mail show valve-7 " + last + " | grep acked")
	s.run(`test "$(xargs <moves)" = "calibrate open close"; test ! -e stuck`)
	s.expectOutput("rollcall mail cancel valve-7 "+last+" 2>&1 || echo exit $?", "too late", "exit 1")

	s.run("export ROLLCALL_TOKEN=" + s.admin + "\nrollcall evict valve-8")
	s.expectOutput("export ROLLCALL_TOKEN="+s.admin+"\n"+block("rollcall forget"), "Removed valve-8")
	s.run(block("calibrate") + "\n" + `test "$(rollcall mail list valve-8 -o json | jq '.messages | length')" = 0`)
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
