//go:build e2e

package e2e_test

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/gorilla/websocket"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
)

const crowdSize = 2_000

// TestACrowdCausesNoElection lets thousands of clients open a session with the leader at once, over
// TLS and with the token in the first frame, as browsers do. Leases with the default TTL survive that.
func TestACrowdCausesNoElection(t *testing.T) {
	s := newSecret(t)
	c := startSecured(t, 3, s)
	leader := c.leader(t)
	term := leader.view().Term
	checkHolder := holdThrough(t, leader, s)

	dialer := &websocket.Dialer{Subprotocols: []string{wire.SessionJSON}, TLSClientConfig: trustCA(t, s.caPEM)}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	var crowd sync.WaitGroup
	failures := make(chan error, crowdSize)
	for i := range crowdSize {
		crowd.Go(func() {
			err := arrive(ctx, dialer, leader, i)
			for err != nil && ctx.Err() == nil { // on a busy machine this process misses the node's timeouts
				pass(ctx, time.Second)
				err = arrive(ctx, dialer, leader, i)
			}
			if err != nil {
				failures <- err
			}
		})
	}
	crowd.Wait()
	if n := len(failures); n > 0 {
		t.Errorf("%d of %d clients failed, the first with: %v", n, crowdSize, <-failures)
	}
	for _, p := range c {
		if now := p.view().Term; now != term {
			t.Errorf("the term of %s went from %d to %d", p.id, term, now)
		}
	}
	checkHolder()
	checkEveryStepWaited(t, leader, s)
}

// holdThrough keeps a lease through one node, over a new connection for each renewal.
func holdThrough(t *testing.T, p *process, s secretFile) (check func()) {
	t.Helper()
	transport := &http.Transport{TLSClientConfig: trustCA(t, s.caPEM), DisableKeepAlives: true}
	client, err := clientsdk.New(clientsdk.Config{Endpoints: []string{p.endpoint()}, Token: p.token, Transport: transport})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	lease, err := client.Register(t.Context(), clientsdk.Registration{ID: "holder"})
	if err != nil {
		t.Fatal(err)
	}
	epoch := lease.Epoch()
	return func() {
		if now, valid := lease.Fence(); now != epoch || !valid {
			t.Errorf("the holder has epoch %d instead of %d, valid: %t", now, epoch, valid)
		}
	}
}

// arrive opens a session that lasts until ctx ends, registers a lease and watches its service.
func arrive(ctx context.Context, dialer *websocket.Dialer, p *process, number int) (err error) {
	ws, response, err := dialer.DialContext(ctx, "wss://"+p.http+wire.PathSession, nil)
	if err != nil {
		return err
	}
	response.Body.Close()
	context.AfterFunc(ctx, func() { ws.NetConn().Close() })
	defer func() {
		if err != nil {
			ws.NetConn().Close()
		}
	}()
	room := fmt.Sprint("room-", number/10)
	for _, request := range []map[string]any{
		{"op": wire.OpAuth, "rid": 1, "token": p.token},
		{"op": wire.OpRegister, "rid": 2, "id": fmt.Sprint("client-", number), "service": room, "ttl_ms": time.Hour.Milliseconds()},
		{"op": wire.OpWatch, "rid": 3, "service": room},
	} {
		if err := ws.WriteJSON(request); err != nil {
			return err
		}
		var frame struct{ Op, Detail string }
		if err := ws.ReadJSON(&frame); err != nil {
			return fmt.Errorf("%s: %w", request["op"], err)
		}
		if frame.Op != "ok" {
			return fmt.Errorf("%s: %s: %s", request["op"], frame.Op, frame.Detail)
		}
	}
	return nil
}

// checkEveryStepWaited fails if a step has no gate. A fast machine may keep its leader without them.
func checkEveryStepWaited(t *testing.T, p *process, s secretFile) {
	t.Helper()
	request, _ := http.NewRequestWithContext(t.Context(), http.MethodGet, p.endpoint()+wire.PathMetrics, nil)
	request.Header = bearer(p.token)
	response, err := (&http.Transport{TLSClientConfig: trustCA(t, s.caPEM), DisableKeepAlives: true}).RoundTrip(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	text, _ := io.ReadAll(response.Body)
	for _, step := range []string{"accept", "handshake", "upgrade", "auth", "request"} {
		_, count, found := strings.Cut(string(text), `rollcall_admission_wait_seconds_count{step="`+step+`"} `)
		if !found || strings.HasPrefix(count, "0\n") {
			t.Errorf("no client waited at the step %s", step)
		}
	}
}
