package node

import (
	"net"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/node/config"
)

// TestADeposedLeaderKnowsTheAgeOfItsView: for the length of a failover it answers the
// integrations as a follower does, and after that it refuses to say that nobody is alive.
func TestADeposedLeaderKnowsTheAgeOfItsView(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		old := c.awaitLeader()
		sleep(time.Minute)
		c.isolateNode(old)
		sleep(2 * time.Second)
		if s := old.Status(); old.store.IsLeader() || s.Staleness < 2*time.Second || s.CheckDiscovery(true) != nil {
			c.t.Errorf("2 s after it was cut off: %+v", s)
		}
		sleep(4 * time.Second)
		if s := old.Status(); s.CheckDiscovery(true) == nil {
			c.t.Errorf("6 s after it was cut off: %+v", s)
		}
	})
}

func TestATakenPortOfAnIntegrationIsNamed(t *testing.T) {
	taken, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer taken.Close()
	dir := t.TempDir() // the same for both, so the first must have released it
	for setting, cfg := range map[string]config.Config{
		"--dns-addr":    {DNS: config.DNS{Addr: taken.Addr().String()}},
		"--consul-addr": {Consul: config.Consul{Addr: taken.Addr().String()}},
	} {
		cfg.NodeID, cfg.DataDir = "n1", dir
		cfg.HTTPAddr, cfg.RaftAddr, cfg.GossipAddr = "127.0.0.1:0", "127.0.0.1:0", "127.0.0.1:0"
		if _, err := Open(cfg); err == nil || !strings.Contains(err.Error(), setting) {
			t.Errorf("want an error that names %s, got %v", setting, err)
		}
	}
}

func TestANodeNamesThePortsThatItBound(t *testing.T) {
	const free = "127.0.0.1:0"
	n, err := Open(config.Config{
		NodeID: "n1", DataDir: t.TempDir(), HTTPAddr: free, RaftAddr: free, GossipAddr: free, Version: "v9", Demo: true,
		DNS: config.DNS{Addr: free, Zone: "example"}, Consul: config.Consul{Addr: free},
	})
	if err != nil {
		t.Fatal(err)
	}
	ended := make(chan error)
	go func() { ended <- n.Run(t.Context()) }()
	w := httptest.NewRecorder()
	n.api.Handler().ServeHTTP(w, httptest.NewRequest("GET", "http://localhost/v1/node", nil))
	_, dnsPort, _ := net.SplitHostPort(n.dns.Addr())
	_, consulPort, _ := net.SplitHostPort(n.consul.listener.Addr().String())
	want := `{"id":"n1","version":"v9","dns":{"port":` + dnsPort + `,"zone":"example."},"consul":{"port":` + consulPort + `},"demo":true}`
	if got := strings.TrimSpace(w.Body.String()); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	n.Kill()
	if err := <-ended; err != nil {
		t.Errorf("after Kill: %v", err)
	}
}
