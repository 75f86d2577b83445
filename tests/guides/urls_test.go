//go:build deploy && linux

package guides_test

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"time"

	"github.com/miekg/dns"

	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

// watchAURL follows the second recipe of alerts.md. Only the addresses and the interval differ, and local targets
// need the key watched.
func watchAURL(s *site) {
	var status atomic.Int64
	status.Store(http.StatusOK)
	shop := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(int(status.Load())) }))
	defer shop.Close()
	database := httptest.NewServer(http.NotFoundHandler())
	defer database.Close()

	local := strings.NewReplacer("https://shop.example.com", shop.URL, "db.example.com:5432", database.Listener.Addr().String(), "30s", "1s",
		"    check:", "    watched: true\n    check:")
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

// breakEachCondition follows urls.md with two watchers, and ends with the month's table.
func breakEachCondition(s *site) {
	var fault atomic.Value
	fault.Store("")
	web := httptest.NewServer(shopAndOrders(&fault))
	defer web.Close()

	local := strings.NewReplacer(
		"https://shop.example.com", web.URL, "https://api.example.com", web.URL, "ns.example.com", serveZone(s, &fault),
		"30s", "1s", "    check:", "    watched: true\n    check:",
	)
	s.write("checks.yaml", local.Replace(s.code("urls", "yaml", "shop")))
	s.run("mkdir secrets && echo s3cr3t-token > secrets/orders-token")

	s.token = s.createToken("rollcall token create --role admin")
	startWatcher := func(node string) *localcluster.Process {
		flags := fmt.Sprintf(" --node %s --ttl 5s --data-dir %[1]s --consul-addr %s", node, clustertest.Addr(s.T))
		return s.start(s.code("urls", "sh", "rollcall agent") + flags)
	}
	first, second := startWatcher("w1"), startWatcher("w2")

	const allUp = "rollcall status services -o json | jq -e '[.things[] | select(.watched and .count == 2)] | length == 3'"
	s.await(allUp)
	s.run("(rollcall alive shop -o json || true) | jq -e '.alive == []'")

	for _, c := range []struct{ fault, service, says string }{
		{"empty shop", "shop", "body_contains"},
		{"error page", "shop", "body_not_contains"},
		{"slow", "shop", "max_response_time"},
		{"status", "orders", "status_codes"},
		{"down", "orders", "DOWN"},
		{"moved", "zone", "192.0.2.99"},
	} {
		fault.Store(c.fault)
		if why := s.await("(rollcall why " + c.service + " || true) | grep '" + c.says + "'"); strings.Contains(why, "private") {
			s.Errorf("%s: got %q, want no text of the body", c.fault, why)
		}
	}
	fault.Store("")
	s.await(allUp)

	first.Kill()
	s.await("rollcall incidents | grep 'machine w1 is dead'")
	second.Kill()
	s.await("rollcall incidents -o json | grep 'Nobody watches these now: orders, shop, zone'")
	s.await("rollcall status services | grep -c ' unknown ' | grep -x 3")
	s.await("rollcall availability -o json | jq -e '[.things[] | select(.watched)] | length == 3'")
}

// shopAndOrders serves the two sites of urls.md, with the fault that is stored.
func shopAndOrders(fault *atomic.Value) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		isShop := r.URL.Path == "/"
		switch now := fault.Load(); {
		case isShop && now == "empty shop":
			fmt.Fprint(w, "private")
		case isShop && now == "error page":
			fmt.Fprint(w, "Add to cart: private Exception")
		case isShop && now == "slow":
			time.Sleep(2100 * time.Millisecond)
			fmt.Fprint(w, "Add to cart")
		case isShop:
			fmt.Fprint(w, "Add to cart")
		case r.Header.Get("Authorization") != "Bearer s3cr3t-token":
			w.WriteHeader(http.StatusUnauthorized)
		case now == "status":
			w.WriteHeader(http.StatusAccepted)
			fmt.Fprint(w, `{"status": "UP", "nodes": ["private"]}`)
		case now == "down":
			fmt.Fprint(w, `{"status": "DOWN", "nodes": ["private"]}`)
		default:
			fmt.Fprint(w, `{"status": "UP", "nodes": ["private"]}`)
		}
	}
}

// serveZone starts a name server for the shop, and returns its address.
func serveZone(s *site, fault *atomic.Value) string {
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	check(s.T, err)
	s.Cleanup(func() { conn.Close() })

	respond := func(w dns.ResponseWriter, query *dns.Msg) {
		address := "192.0.2.10"
		if fault.Load() == "moved" {
			address = "192.0.2.99"
		}

		record, _ := dns.NewRR("shop.example.com. 60 IN A " + address)
		reply := new(dns.Msg).SetReply(query)
		reply.Answer = []dns.RR{record}
		_ = w.WriteMsg(reply)
	}
	go func() { _ = dns.ActivateAndServe(nil, conn, dns.HandlerFunc(respond)) }()
	return conn.LocalAddr().String()
}
