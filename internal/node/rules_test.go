package node

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/registry"
)

// olderNetwork makes a node look like an older version: its hellos announce a lower rules level.
type olderNetwork struct {
	peer.Network
	level int
}

func (o olderNetwork) Dial(ctx context.Context, addr string) (net.Conn, error) {
	conn, err := o.Network.Dial(ctx, addr)
	return olderConn{conn, o.level}, err
}

func (o olderNetwork) Listen(addr string) (net.Listener, error) {
	l, err := o.Network.Listen(addr)
	return olderListener{l, o.level}, err
}

type olderListener struct {
	net.Listener
	level int
}

func (o olderListener) Accept() (net.Conn, error) {
	conn, err := o.Listener.Accept()
	return olderConn{conn, o.level}, err
}

type olderConn struct {
	net.Conn
	level int
}

func (o olderConn) Write(b []byte) (int, error) {
	const field = `"knows_rules":%d`
	return o.Conn.Write(bytes.Replace(b, fmt.Appendf(nil, field, registry.LatestRules), fmt.Appendf(nil, field, o.level), 1))
}

func TestRulesLevelRisesAsFarAsEveryServerAllows(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		const latest, edge = registry.LatestRules, 3
		log, err := os.Create(filepath.Join(c.dir, "log"))
		if err != nil {
			c.t.Fatal(err)
		}
		c.t.Cleanup(func() { _ = log.Close() })
		stop := func(i int) {
			if r := c.nodes[testNodeID(i)]; r != nil {
				r.stopAndCheck(c.t)
				delete(c.nodes, r.name)
			}
		}
		start := func(i, level int) {
			stop(i)
			cfg := config.Config{
				Edge: i == edge, Quotas: config.Quotas{Leases: 1}, Logger: slog.New(slog.NewTextHandler(log, nil)),
				Network: olderNetwork{c.peers.Host(testHost(i)), level},
			}
			if !cfg.Edge {
				cfg.BootstrapExpect = 2
			}
			c.startNodeAt(testNodeID(i), testHost(i), cfg)
		}
		check := func(level uint32, blocked *wire.RulesBlocked) {
			c.t.Helper()
			c.awaitReady()
			sleep(checkEvery + time.Second)
			for _, r := range c.nodes {
				var got wire.Cluster
				c.mustRequest(r, "GET", "/v1/cluster", nil, 200).decodeInto(c.t, &got)
				if got.RulesLevel != level || !reflect.DeepEqual(got.RulesBlocked, blocked) {
					c.t.Fatalf("%s: level %d, blocked by %+v; want %d, %+v", r.name, got.RulesLevel, got.RulesBlocked, level, blocked)
				}
			}
		}
		for i := 1; i <= edge; i++ {
			start(i, 0)
		}
		c.awaitReady()

		stop(edge)
		stop(2)
		start(1, latest)
		start(2, latest)
		check(0, &wire.RulesBlocked{LatestLevel: latest, Unreachable: []string{"n3"}, QuotasPending: true})
		if text, _ := os.ReadFile(log.Name()); !bytes.Contains(text, []byte("quotas are not enforced")) || !bytes.Contains(text, []byte("unreachable=[n3]")) {
			c.t.Errorf("the log does not name the node and the effect:\n%s", text)
		}

		start(edge, 1)
		check(1, &wire.RulesBlocked{LatestLevel: latest, Outdated: []string{"n3"}, QuotasPending: true})

		stop(edge)
		c.mustRequest(c.awaitLeader(), "DELETE", "/v1/cluster/nodes/n3", nil, 200)
		check(latest, nil)
		c.grantLease(c.awaitLeader(), "a", time.Minute)
		c.mustRequest(c.awaitLeader(), "PUT", "/v1/leases/b", nil, 429)
	})
}
