//go:build e2e

package e2e_test

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// TestLeasesAreRenewedDuringFloods floods a node with its default limits. The holders have
// no other node to turn to, and the same address as the flood.
func TestLeasesAreRenewedDuringFloods(t *testing.T) {
	s := newSecret(t)
	p := startSecured(t, 1, s)[0]
	f := launch(t, []string{p.endpoint()}, 50, 10*time.Second, 500*time.Millisecond)

	unfinished := openUnfinished(t, p.http, trustCA(t, s.caPEM), 2_000)
	f.checkAlive(t)
	cluster{p}.must(t, "register", "newcomer") // on a new connection

	t.Run("wrong tokens", func(t *testing.T) {
		var slowed atomic.Bool
		floodDuringRenewals(t, f, testenv.Length[int64](20_000, 100_000), func(ctx context.Context) error {
			wrong := bearer(wire.NewCredential(wire.Pin{}).Text())
			a := send(ctx, "GET", p.endpoint()+wire.PathAlive, wrong, nil, nil)
			if a.status == 429 && a.header.Get("Retry-After") != "" {
				slowed.Store(true)
			} else if a.status != 401 && a.status != 503 {
				return fmt.Errorf("%s, want 401, or 429 with Retry-After", a)
			}
			return nil
		})
		if !slowed.Load() {
			t.Error("no answer was 429")
		}
	})
	t.Run("deep JSON", func(t *testing.T) {
		deep := json.RawMessage(`{"body":` + strings.Repeat("[", 9_000) + strings.Repeat("]", 9_000) + "}")
		floodDuringRenewals(t, f, testenv.Length[int64](200, 1_000), func(ctx context.Context) error {
			if a := send(ctx, "POST", p.endpoint()+mailPath("box", "/messages"), nil, deep, nil); a.status != 400 && a.status != 503 {
				return fmt.Errorf("%s, want 400", a)
			}
			return nil
		})
	})
	deadline := time.Now().Add(3 * time.Minute)
	for i, conn := range unfinished {
		conn.SetDeadline(deadline)
		if _, err := io.Copy(io.Discard, conn); errors.Is(err, os.ErrDeadlineExceeded) {
			t.Fatalf("the node keeps the unfinished connection %d open", i)
		}
	}
	f.checkAlive(t)
	if lines := strings.Count(p.log(), "\n"); lines > 5_000 {
		t.Errorf("the floods made the node log %d lines", lines)
	}
}

// openUnfinished opens n connections. A third say nothing, a third stop within the TLS
// handshake, and a third within the header. The node may close any of them at once.
func openUnfinished(t *testing.T, addr string, config *tls.Config, n int) (conns []net.Conn) {
	t.Helper()
	for i := range n {
		conn, err := net.Dial("tcp", addr)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { conn.Close() })
		conn.SetDeadline(time.Now().Add(patience))
		switch i % 3 {
		case 1:
			_, _ = io.WriteString(conn, "\x16\x03\x01\x02\x00\x01")
		case 2:
			_, _ = io.WriteString(tls.Client(conn, config), "POST /v1/leases/web-1/heartbeat HTTP/1.1\r\nHost: ")
		}
		conns = append(conns, conn)
	}
	return conns
}

// floodDuringRenewals sends at least n requests, and goes on until every lease of the fleet
// has been renewed meanwhile.
func floodDuringRenewals(t *testing.T, f *fleet, n int64, request func(context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	var senders sync.WaitGroup
	defer senders.Wait()
	defer cancel()
	var sent atomic.Int64
	for range 16 {
		senders.Go(func() {
			for ; ctx.Err() == nil; sent.Add(1) {
				if err := request(ctx); err != nil && ctx.Err() == nil {
					t.Errorf("after %d requests: %v", sent.Load(), err)
					cancel()
				}
			}
		})
	}
	f.checkAlive(t)
	eventually(t, 5*time.Minute, "the flood is answered", func() bool { return sent.Load() >= n || ctx.Err() != nil })
}
