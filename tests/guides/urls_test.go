//go:build deploy && linux

package guides_test

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"

	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

// watchAURL follows the second recipe of alerts.md. Only the addresses and the interval differ.
func watchAURL(s *site) {
	var status atomic.Int64
	status.Store(http.StatusOK)
	shop := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(int(status.Load())) }))
	defer shop.Close()
	database := httptest.NewServer(http.NotFoundHandler())
	defer database.Close()

	local := strings.NewReplacer("https://shop.example.com", shop.URL, "db.example.com:5432", database.Listener.Addr().String(), "30s", "1s")
	checks := local.Replace(s.code("alerts", "yaml", "shop"))
	if strings.Contains(checks, "example") {
		s.Fatalf("the recipe names a host that the test does not replace:\n%s", checks)
	}
	s.write("checks.yaml", checks)

	s.token = s.createToken("rollcall token create --role admin")
	s.run("rollcall expect machine nas --grace 1h")
	s.await("rollcall status | grep 'rollcall agent --node nas'")

	agent := s.start(s.code("alerts", "sh", "rollcall agent") + " --node nas --ttl 5s --data-dir agent --consul-addr " + clustertest.Addr(s.T))
	s.await("rollcall status services | grep -c ' up ' | grep -x 2")
	s.await("rollcall status | grep '^All is well'")

	status.Store(http.StatusTooManyRequests)
	s.await("rollcall status | grep '^No incident is open.*a check of shop warns'")
	s.run("rollcall incidents -o json | jq -e '.incidents == []'")

	status.Store(http.StatusBadGateway)
	database.Close()
	s.await("rollcall incidents | grep 'service shop is down'")
	s.await("rollcall incidents | grep 'service postgres is down'")
	s.await("(rollcall why shop || true) | grep '502 Bad Gateway'")

	agent.Kill()
	s.await("rollcall incidents | grep 'machine nas is dead'")
}
