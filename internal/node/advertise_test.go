package node

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/internal/node/config"
)

// lateResolver resolves every name to the first test host, from a given time on.
type lateResolver struct{ from time.Time }

func (r lateResolver) LookupHost(_ context.Context, host string) ([]string, error) {
	if time.Now().Before(r.from) {
		return nil, &net.DNSError{Err: "no such host", Name: host, IsNotFound: true}
	}
	return []string{testHost(1)}, nil
}

func TestNodeStartsOnceItsNameResolves(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		host, resolver := c.peers.Host(testHost(1)), lateResolver{time.Now().Add(time.Hour)}
		listener, err := host.Listen(testHost(1) + ":7700")
		if err != nil {
			c.t.Fatal(err)
		}
		n, err := OpenWhenResolved(c.t.Context(), config.Config{
			NodeID: "n1", DataDir: c.dataDir("n1"), Advertise: "n1.test", RaftAddr: "n1.test:7701", Security: config.Security{Insecure: true},
			HTTPListener: listener, Network: host, GossipTransport: c.gossip.Transport(testHost(1) + ":7702"),
		}, resolver)
		if err != nil {
			c.t.Fatal(err)
		}
		if late := time.Since(resolver.from); late < 0 || late > time.Second || n.raftAddr != "n1.test:7701" {
			c.t.Errorf("opened %v after the name resolved, and advertises %s", late, n.raftAddr)
		}
		n.Kill()
		if err := n.Run(c.t.Context()); err != nil {
			c.t.Error(err)
		}
	})
}

func TestWaitForTheNameIsLoggedAndCanBeCancelled(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		cfg := config.Config{NodeID: "n1", Advertise: "n1.test", Logger: slog.New(slog.NewTextHandler(&log, nil))}
		resolver := lateResolver{time.Now().Add(time.Hour)}
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(100*time.Second, cancel)
		if _, err := OpenWhenResolved(ctx, cfg, resolver); !errors.Is(err, config.ErrInvalid) {
			t.Errorf("without a data directory: %v", err)
		}
		cfg.DataDir = t.TempDir()
		if _, err := OpenWhenResolved(ctx, cfg, resolver); !errors.Is(err, context.Canceled) {
			t.Errorf("cancelled: %v", err)
		}
		if strings.Count(log.String(), `WARN msg="waiting for the --advertise name`) != 2 {
			t.Errorf("want two warnings in 100 s:\n%s", &log)
		}
	})
}
