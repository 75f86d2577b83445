//go:build deploy && linux

package guides_test

import (
	"flag"
	"strings"
	"testing"
)

func TestGuides(t *testing.T) {
	t.Parallel()
	goProgram = buildGoProgram(t, "locks", "discovery", "presence", "cron", "devices")
	t.Cleanup(func() { expectAllLockRecipesRan(t) })
	for name, secured := range map[string]bool{"plain": false, "secured": true} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			runRecipes(newSite(t, secured))
		})
	}
}

func runRecipes(s *site) {
	withLockToken := func(recipe func(*site)) func(*site) {
		return func(s *site) {
			s.token = s.createToken(s.code("locks", "sh", "token create"))
			s.awaitEverywhere("rollcall locks")
			recipe(s)
		}
	}

	for name, recipe := range lockRecipes {
		s.inNamespace("lock-"+name, name, withLockToken(recipe))
	}
	s.inNamespace("lock-leader", "default", withLockToken(findLeader))
	s.inNamespace("discovery", "discovery", findInstances)
	s.inNamespace("presence", "chat", runBots)
	s.inNamespace("cron", "cron", reportRuns)
	s.inNamespace("alerts", "alerts", letAServerDie)
	s.inNamespace("urls", "urls", watchAURL)
	s.inNamespace("conditions", "conditions", breakEachCondition)
	s.inNamespace("agent", "agent", deployBesideAnAgent)
	s.inNamespace("devices", "devices", commandValves)
	for _, language := range []string{"go", "python", "js"} {
		s.inNamespace("valve-"+language, "valve-"+language, func(s *site) { runValve(s, language) })
	}
	if s.admin != "" {
		s.inNamespace("lost-token", "lost-token", loseDeviceToken)
	}
}

func expectAllLockRecipesRan(t *testing.T) {
	if t.Failed() || strings.Contains(flag.Lookup("test.run").Value.String(), "/") {
		return
	}
	for _, b := range readBlocks(t, "locks") {
		if _, ok := used.Load(b); !ok && b.language != "ini" { // make test-packages runs the unit
			t.Errorf("no test runs\n%s", b.code)
		}
	}
}

// awaitEverywhere waits until a query succeeds on every node.
func (s *site) awaitEverywhere(query string) {
	s.Helper()
	for _, url := range s.urls {
		s.await("export ROLLCALL_ADDR=" + url + "; " + query)
	}
}

func findInstances(s *site) {
	s.token = s.createToken("rollcall token create --role service --id '*' --service web")
	s.run("rollcall register web-1 --service web --address 10.0.0.1:80 --ttl 1h")
	s.awaitEverywhere("rollcall alive web")
	for _, language := range []string{"go", "python", "js"} {
		s.run(s.program("discovery", language, "serve(") + " >found; grep -x '10.0.0.1 80' found")
	}
	s.await(s.curl("/v1/instances?service=web") + ` | jq -e '[.instances[] | select(.state == "left" and .address == "10.0.0.5" and .port == 8081)] | length == 3'`)
}

func runBots(s *site) {
	s.token = s.createToken("rollcall token create --role gateway")
	s.await("rollcall register phone --owner ann --ttl 1h")
	s.awaitEverywhere("rollcall alive")
	for _, language := range []string{"go", "python"} {
		s.run(s.program("presence", language, "chat(") + " >online; grep -x true online")
	}
	s.await(s.curl("/v1/events") + ` | jq -e '[.events[] | select(.owner == "bot" and .type == "left")] | length == 2'`)
}

func reportRuns(s *site) {
	s.token = s.createToken(s.code("cron", "sh", "token create"))
	reasons := map[string]string{"go": "disk full", "python": "OSError at main.py:"}
	for _, language := range []string{"go", "python"} {
		program := s.program("cron", language, "backup")
		s.run("touch full; " + program + " || true")
		s.await(s.curl("/v1/jobs/backup") + ` | jq -e '.state == "failed" and (.last_run.reason | contains("` + reasons[language] + `"))'`)
		s.run("rm full; " + program)
		s.await(s.curl("/v1/jobs/backup") + ` | jq -e '.state == "ok" and .schedule == "30 2 * * 1-5"'`)
		s.await(s.curl("/v1/leases/backup") + ` | jq -e '.meta.rollcall_host'`)
	}
}

func letAServerDie(s *site) {
	s.token = s.createToken("rollcall token create --role admin")
	s.run(s.code("alerts", "sh", "exit 7") + " || true")

	_, sample, _ := strings.Cut(s.code("alerts", "", "rollcall warning: web is down"), "healthy\n")
	who, _, _ := strings.Cut(sample, " at ")
	s.await("rollcall incidents -o json | grep -F '" + who + "'")
}
