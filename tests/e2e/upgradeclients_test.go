//go:build e2e

package e2e_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
)

// clerk registers one id after the other, each once however often it has to ask, and
// lets every third leave.
type clerk struct {
	endpoints []string
	asked     int

	epochs map[string]uint64 // of those acknowledged
	left   map[string]bool
	wrong  []string
}

const clerkService = "clerk"

func (k *clerk) work(ctx context.Context) {
	for i := 0; ctx.Err() == nil; i++ {
		id := fmt.Sprint("clerk-", i)
		g, ok := k.register(id)
		if !ok {
			continue
		}
		k.epochs[id] = g.Epoch
		if i%3 == 0 {
			path := fmt.Sprintf("%s/%s?epoch=%d", wire.PathLeases, id, g.Epoch)
			k.left[id] = k.insist(func(endpoint string) answer { return ask("DELETE", endpoint, path, nil, nil, time.Second) })
		}
		pass(ctx, 20*time.Millisecond)
	}
}

func (k *clerk) register(id string) (g wire.Grant, ok bool) {
	once := http.Header{"Idempotency-Key": {"key-" + id}, "If-None-Match": {"*"}}
	ok = k.insist(func(endpoint string) (a answer) {
		g, a = registerOnce(endpoint, id, once, wire.Registration{Service: clerkService, TTLMS: 600_000}, time.Second)
		return a
	})
	return g, ok
}

// insist asks one node after the other until one responds.
func (k *clerk) insist(ask func(endpoint string) answer) bool {
	for began := time.Now(); time.Since(began) < patience; {
		k.asked++
		a := ask(k.endpoints[k.asked%len(k.endpoints)])
		if a.ok() {
			return true
		}
		if a.status != 0 && a.status != 503 {
			k.wrong = append(k.wrong, a.String())
			return false
		}
		pass(context.Background(), 20*time.Millisecond)
	}
	k.wrong = append(k.wrong, "no response within "+patience.String())
	return false
}

// check wants every acknowledged grant on every node and in every watch, each event
// once.
func (k *clerk) check(t *testing.T, c cluster, watchers []*viewer) {
	t.Helper()
	for _, w := range k.wrong {
		t.Errorf("the clerk was told: %s", w)
	}
	want := make(map[string]int)
	for id, epoch := range k.epochs {
		want[id] = 1
		if k.left[id] {
			want[id] = 2
		}
		var lease wire.Lease
		a := get(c[int(epoch)%len(c)].endpoint(), wire.PathLeases+"/"+id+"?consistency=linearizable", &lease)
		if !a.ok() || k.left[id] != (lease.Certificate != nil) || lease.Certificate == nil && lease.Epoch != epoch {
			t.Errorf("%s, epoch %d, left %v: %s %+v", id, epoch, k.left[id], a, lease)
		}
	}
	for i, v := range watchers {
		eventually(t, 20*time.Second, fmt.Sprintf("watcher %d has seen all", i), func() bool { return sum(v.seen()) >= sum(want) })
		for id, n := range v.seen() {
			if n != want[id] {
				t.Errorf("watcher %d heard of %s %d times, want %d", i, id, n, want[id])
			}
		}
		for _, complaint := range v.wrong {
			t.Errorf("watcher %d: %s", i, complaint)
		}
	}
}

func sum(counts map[string]int) (n int) {
	for _, one := range counts {
		n += one
	}
	return n
}

// carried is a lease that the SDK keeps, on a session or without.
type carried struct {
	lease   *clientsdk.Lease
	epoch   uint64
	session bool
}

func carry(t *testing.T, config clientsdk.Config, id string) *carried {
	t.Helper()
	client, err := clientsdk.New(config)
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	lease, err := client.Register(ctx, clientsdk.Registration{ID: id, Service: "carried", TTL: 10 * time.Second})
	if err != nil {
		cancel()
		t.Fatal(err)
	}
	t.Cleanup(func() {
		cancel()
		<-lease.Done()
		client.Close()
	})
	return &carried{lease: lease, epoch: lease.Epoch(), session: config.Session}
}

// check wants the lease of the beginning.
func (l *carried) check(t *testing.T) {
	t.Helper()
	if epoch, valid := l.lease.Fence(); !valid || epoch != l.epoch {
		t.Errorf("%s (session %v): epoch %d, valid %v, was %d: %v", l.lease.ID(), l.session, epoch, valid, l.epoch, l.lease.Err())
	}
}

// exchange is a sender and an inbox of the SDK, whose messages are numbered.
type exchange struct {
	endpoints []string

	mu      sync.Mutex
	sent    map[int]uint64 // offsets of those acknowledged
	handled map[int]int    // how often
	wrong   []string
}

const exchangeBox = "exchange"

func newExchange(endpoints []string) *exchange {
	return &exchange{endpoints: endpoints, sent: make(map[int]uint64), handled: make(map[int]int)}
}

func (e *exchange) complain(err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.wrong = append(e.wrong, err.Error())
}

// start sends, and reads on a session, until ctx ends.
func (e *exchange) start(ctx context.Context, working *sync.WaitGroup) {
	working.Go(func() { e.with(clientsdk.Config{Endpoints: e.endpoints}, func(c *clientsdk.Client) { e.send(ctx, c) }) })
	working.Go(func() {
		e.with(clientsdk.Config{Endpoints: e.endpoints, Session: true}, func(c *clientsdk.Client) { e.read(ctx, c) })
	})
}

func (e *exchange) with(config clientsdk.Config, use func(*clientsdk.Client)) {
	client, err := clientsdk.New(config)
	if err != nil {
		e.complain(err)
		return
	}
	defer client.Close()
	use(client)
}

// send tries each message until it is acknowledged.
func (e *exchange) send(ctx context.Context, client *clientsdk.Client) {
	for n := 0; ctx.Err() == nil; n++ {
		trying, cancel := context.WithTimeout(context.WithoutCancel(ctx), 20*time.Second)
		sent, err := client.Send(trying, exchangeBox, clientsdk.Message{From: "upgrade", Body: n})
		cancel()
		if err != nil {
			e.complain(fmt.Errorf("message %d: %w", n, err))
			continue
		}
		e.mu.Lock()
		e.sent[n] = sent.Offset
		e.mu.Unlock()
		pass(ctx, 20*time.Millisecond)
	}
}

func (e *exchange) read(ctx context.Context, client *clientsdk.Client) {
	lease, err := client.Register(ctx, clientsdk.Registration{ID: exchangeBox, TTL: 10 * time.Second})
	if err != nil {
		e.complain(err)
		return
	}
	err = client.Inbox(ctx, lease, clientsdk.InboxConfig{OnGap: func(g wire.Gap) { e.complain(fmt.Errorf("gap %+v", g)) }}, e.handle)
	if ctx.Err() == nil {
		e.complain(fmt.Errorf("the inbox ended: %w", err))
	}
}

func (e *exchange) handle(_ context.Context, m clientsdk.Received) error {
	var n int
	if err := m.Decode(&n); err != nil {
		return err
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	e.handled[n]++
	return nil
}

// check wants every acknowledged message handled, or still there. What was handled
// may come again where its acknowledgement was lost, but not often.
func (e *exchange) check(t *testing.T, c cluster) {
	t.Helper()
	for _, w := range e.wrong {
		t.Errorf("mail: %s", w)
	}
	waiting := make(map[int]bool)
	for _, m := range read(t, c[0].endpoint(), exchangeBox) {
		var n int
		if err := json.Unmarshal(m.Body, &n); err != nil {
			t.Fatal(err)
		}
		waiting[n] = true
	}
	again := 0
	for n, offset := range e.sent {
		if e.handled[n] == 0 && !waiting[n] {
			t.Errorf("message %d at offset %d was acknowledged and is lost", n, offset)
		}
		again += max(e.handled[n]-1, 0)
	}
	if len(e.handled) == 0 || again > len(e.sent)/2 {
		t.Errorf("%d messages were handled, %d of them more than once", len(e.handled), again)
	}
}
