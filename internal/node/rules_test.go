package node

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"net"
	"os"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/peer"
	"github.com/rollcall/rollcall/registry/core"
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
	return o.Conn.Write(bytes.Replace(b, fmt.Appendf(nil, field, core.LatestRules), fmt.Appendf(nil, field, o.level), 1))
}

// allowPreviousRules lets the nodes that start from now on serve one level below the latest,
// as the nodes of a release with new rules do during an upgrade.
func (c *cluster) allowPreviousRules() { c.minRules = core.LatestRules - 1 }

// logToFile returns a logger, and a function that returns what it has written.
func (c *cluster) logToFile() (logger *slog.Logger, written func() string) {
	file, err := os.CreateTemp(c.dir, "log")
	c.must(err)
	c.t.Cleanup(func() { _ = file.Close() })

	return slog.New(slog.NewTextHandler(file, nil)), func() string {
		text, err := os.ReadFile(file.Name())
		c.must(err)
		return string(text)
	}
}

func TestRulesLevelRisesAsFarAsEveryServerAllows(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		const latest, edge = core.LatestRules, 3
		c.allowPreviousRules()
		logger, logged := c.logToFile()
		stop := func(i int) {
			if r := c.nodes[testNodeID(i)]; r != nil {
				r.stopAndCheck(c.t)
				delete(c.nodes, r.name)
			}
		}
		start := func(i, level int) {
			stop(i)
			cfg := config.Config{
				Edge: i == edge, Logger: logger,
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
			start(i, latest-1)
		}
		c.awaitReady()

		stop(edge)
		stop(2)
		start(1, latest)
		start(2, latest)
		check(latest-1, &wire.RulesBlocked{LatestLevel: latest, Unreachable: []string{"n3"}})
		if text := logged(); !strings.Contains(text, "newer features are off") || !strings.Contains(text, "unreachable=[n3]") {
			c.t.Errorf("the log does not name the node and the effect:\n%s", text)
		}

		start(edge, latest-1)
		check(latest-1, &wire.RulesBlocked{LatestLevel: latest, Outdated: []string{"n3"}})

		stop(edge)
		c.mustRequest(c.awaitLeader(), "DELETE", "/v1/cluster/nodes/n3", nil, 200)
		check(latest, nil)
	})
}
