package node

import (
	"context"
	"io"
	"log/slog"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/node/config"
)

type sdkTransport func(*http.Request) (*http.Response, error)

func (f sdkTransport) RoundTrip(r *http.Request) (*http.Response, error) { return f(r) }

// dialAllNodes returns an SDK client with default settings. The caller closes it.
func (c *cluster) dialAllNodes(transport sdkTransport) *clientsdk.Client {
	cfg := clientsdk.Config{Transport: transport}
	for _, r := range c.nodes {
		cfg.Endpoints = append(cfg.Endpoints, r.host)
	}
	cfg.Logger = slog.New(slog.DiscardHandler)
	sdk, err := clientsdk.New(cfg)
	if err != nil {
		c.t.Fatal(err)
	}
	return sdk
}

func TestSDKWatchLeavesAFrozenNode(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		c.startThreeNodes()
		var host atomic.Value
		var requests, events atomic.Int32
		sdk := c.dialAllNodes(func(r *http.Request) (*http.Response, error) {
			if requests.Add(1); r.URL.Path == wire.PathWatch {
				host.Store(r.URL.Hostname())
			}
			return c.client.Transport.RoundTrip(r)
		})
		var watching sync.WaitGroup
		defer watching.Wait()
		defer sdk.Close()
		watching.Go(func() {
			for change := range sdk.Watch(context.Background(), clientsdk.WatchQuery{}) {
				if change.ID == "web" {
					events.Add(1)
				}
			}
		})
		sleep(time.Second)
		requests.Store(0)
		sleep(wire.BookmarkEvery + time.Second)
		if n := requests.Load(); n != 0 {
			c.t.Errorf("a quiet watch made %d requests", n)
		}

		var healthy *runningNode
		for _, r := range c.nodes {
			if r.host != host.Load() {
				healthy = r
				continue
			}
			c.isolateNode(r)
			c.peers.Cut(clientHost, r.host)
			defer c.peers.Heal(clientHost, r.host)
		}
		deadline := time.After(5 * time.Second)
		sleep(3 * time.Second) // for an election
		c.grantLease(healthy, "web", time.Minute)
		<-deadline
		if n := events.Load(); n != 1 {
			c.t.Errorf("%d events 5 s after the freeze, want 1", n)
		}
	})
}

func TestSDKLeavesDuringAGrantUnderAnyTTLBounds(t *testing.T) {
	for _, ttl := range []time.Duration{400 * time.Millisecond, time.Hour} {
		runInBubble(t, func(c *cluster) {
			r := c.startNodeAt("n1", testHost(1), config.Config{BootstrapExpect: 1, MinTTL: ttl, DefaultTTL: ttl, MaxTTL: ttl})
			c.awaitReady()
			var leaving atomic.Bool
			sdk := c.dialAllNodes(func(r *http.Request) (*http.Response, error) {
				res, err := c.client.Transport.RoundTrip(r)
				if err != nil || leaving.Load() {
					return res, err
				}
				res.Body.Close()
				return nil, io.ErrUnexpectedEOF
			})
			defer sdk.Close()
			lock := sdk.Start(context.Background(), clientsdk.Registration{ID: "lock", Exclusive: true})
			sleep(40 * time.Millisecond)
			leaving.Store(true)
			_, err := lock.Leave(context.Background())
			if state := c.readLease(r, "lock").State; err != nil || state != "left" {
				c.t.Errorf("TTL %v: the lock is %s after Leave: %v", ttl, state, err)
			}
		})
	}
}
