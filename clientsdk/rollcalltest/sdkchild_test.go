package rollcalltest_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
	"github.com/rollcall/rollcall/internal/sdk/transport"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// must returns a function that fails the test if err is set, and else returns v.
func must[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
		return v
	}
}

func keep(t *testing.T, c *clientsdk.Client, reg clientsdk.Registration) *clientsdk.Lease {
	t.Helper()
	reg.TTL = time.Minute
	return must(c.Register(t.Context(), reg))(t)
}

// childrenOf returns the live children of a lease's current epoch, by id.
func childrenOf(t *testing.T, c *clientsdk.Client, parent *clientsdk.Lease) map[string]wire.Lease {
	t.Helper()
	children := map[string]wire.Lease{}
	for l, err := range c.AliveAll(t.Context(), clientsdk.Query{Parent: parent.ID()}) {
		if must(l, err)(t).Parent.Epoch == parent.Epoch() {
			children[l.ID] = l
		}
	}
	return children
}

func sensors(n int) []clientsdk.ChildRegistration {
	regs := make([]clientsdk.ChildRegistration, n)
	for i := range regs {
		regs[i] = clientsdk.ChildRegistration{ID: fmt.Sprint("sensor#", i), Service: "sensor"}
	}
	return regs
}

// renewEpoch expires a lease, and waits until its client has registered it again.
func renewEpoch(t *testing.T, s *rollcalltest.Server, l *clientsdk.Lease) {
	t.Helper()
	old := l.Epoch()
	s.Expire(l.ID())
	testenv.Eventually(t, 30*time.Second, "the lease has a new epoch", func() bool { return l.Epoch() > old })
}

func TestChildrenReturnWithTheirParent(t *testing.T) {
	s := rollcalltest.New(t)
	c, ctx := s.Client(clientsdk.Config{Session: true}), t.Context()
	gateway := keep(t, c, clientsdk.Registration{ID: "gw|1"})
	regs := sensors(wire.MaxRegistrations + 10)
	regs[0].Meta = map[string]string{"floor": "2", "battery": "low"}
	children := must(gateway.AddChildren(ctx, regs))(t)
	updated, drained, left, moved, last := children[0], children[1], children[2], children[3], children[len(children)-1]
	flag := must(gateway.AddChild(ctx, clientsdk.ChildRegistration{TTL: time.Minute}))(t)

	must(updated.Update(ctx, clientsdk.MergeMeta(map[string]string{"room": "a"}, "battery")))(t)
	must(drained.Update(ctx, wire.Patch{State: new("draining")}))(t)
	must(0, left.Leave(ctx))(t)
	other := keep(t, c, clientsdk.Registration{ID: "gw|2"})
	must(other.AddChild(ctx, regs[3]))(t)

	renewEpoch(t, s, gateway)
	var alive map[string]wire.Lease
	testenv.Eventually(t, 30*time.Second, "the children are back", func() bool {
		alive = childrenOf(t, c, gateway)
		return len(alive) == len(regs)-2 && alive[drained.ID()].State == "draining" && last.Epoch() != 0
	})
	if got, want := alive[updated.ID()].Meta, map[string]string{"floor": "2", "room": "a"}; !maps.Equal(got, want) {
		t.Errorf("meta %v, want %v", got, want)
	}
	if got := alive[last.ID()].Epoch; got != last.Epoch() {
		t.Errorf("the cluster has epoch %d, the child %d", got, last.Epoch())
	}
	if !errors.Is(left.Err(), clientsdk.ErrLeft) || flag.Epoch() != 0 {
		t.Errorf("the child that left has error %v, and the one with a TTL epoch %d", left.Err(), flag.Epoch())
	}
	if !errors.Is(moved.Err(), clientsdk.ErrReplaced) || len(childrenOf(t, c, other)) != 1 {
		t.Errorf("the device that moved was taken back: %v", moved.Err())
	}

	must(gateway.Leave(ctx))(t)
	if _, err := gateway.AddChild(ctx, regs[0]); !errors.Is(err, clientsdk.ErrLeft) || !errors.Is(last.Err(), clientsdk.ErrLeft) {
		t.Errorf("after the parent has left: AddChild %v, Err %v", err, last.Err())
	}
}

func TestRefusedChildrenFailAlone(t *testing.T) {
	c := rollcalltest.New(t).Client()
	gateway := keep(t, c, clientsdk.Registration{})
	regs := sensors(100) // with their meta they exceed one request
	meta := map[string]string{}
	for i := range 24 {
		meta[fmt.Sprint("key", i)] = strings.Repeat("x", wire.MaxMetaValue)
	}
	for i := range regs {
		regs[i].Meta = meta
	}
	regs[7].ID, regs[90].Service = "no/id", "no service"

	children, err := gateway.AddChildren(t.Context(), regs)
	if !errors.Is(err, wire.CodeInvalidRequest) || !strings.Contains(err.Error(), "2 of 100 children were refused, the first is no/id") {
		t.Fatalf("error %v", err)
	}
	for i, child := range children {
		if refused := i == 7 || i == 90; errors.Is(child.Err(), wire.CodeInvalidRequest) != refused || (child.Epoch() == 0) != refused {
			t.Errorf("child %d has epoch %d and error %v", i, child.Epoch(), child.Err())
		}
	}
}

func TestChildWaitsForAQuotaToReturn(t *testing.T) {
	s, ctx := rollcalltest.New(t), t.Context()
	c := s.Client(clientsdk.Config{Session: true})
	gateway := keep(t, c, clientsdk.Registration{})
	child := must(gateway.AddChild(ctx, clientsdk.ChildRegistration{Owner: "ann"}))(t)
	s.Disconnect(c)
	s.Expire(gateway.ID())

	regs := sensors(wire.MaxDevices + 1)
	for i := range regs {
		regs[i].Owner = "ann"
	}
	others, err := keep(t, s.Client(), clientsdk.Registration{}).AddChildren(ctx, regs)
	if !errors.Is(err, wire.CodeQuotaExceeded) || others[wire.MaxDevices-1].Err() != nil {
		t.Fatalf("error %v, want a refusal of the last device", err)
	}
	s.Reconnect(c)
	must(gateway.AddChild(ctx, clientsdk.ChildRegistration{}))(t) // it is queued after the child
	if child.Epoch() != 0 || child.Err() != nil {
		t.Fatalf("over the quota, the child has epoch %d and error %v", child.Epoch(), child.Err())
	}
	must(0, others[0].Leave(ctx))(t)
	testenv.Eventually(t, 30*time.Second, "the child is back", func() bool { return child.Epoch() != 0 })
}

// lossyTransport loses the responses to batches of registrations while lose is set.
type lossyTransport struct {
	http.Transport
	lose atomic.Bool
	lost atomic.Int32
}

func (l *lossyTransport) RoundTrip(r *http.Request) (*http.Response, error) {
	res, err := l.Transport.RoundTrip(r)
	if err == nil && r.URL.Path == wire.PathRegistrations && l.lose.Load() {
		l.lost.Add(1)
		return nil, errors.Join(errors.New("lost"), res.Body.Close())
	}
	return res, err
}

func TestLostResponseLeavesNoChildBehind(t *testing.T) {
	lossy := new(lossyTransport)
	defer lossy.CloseIdleConnections()
	c := rollcalltest.New(t).Client(clientsdk.Config{Transport: lossy, Retry: clientsdk.Retry{Tries: 1}})
	gateway := keep(t, c, clientsdk.Registration{})

	lossy.lose.Store(true)
	ctx, cancel := context.WithCancel(t.Context())
	failed := make(chan error, 1)
	go func() {
		_, err := gateway.AddChildren(ctx, sensors(3))
		failed <- err
	}()
	testenv.Eventually(t, 30*time.Second, "the batch was sent twice", func() bool { return lossy.lost.Load() >= 2 })
	cancel()
	if err := <-failed; !errors.Is(err, context.Canceled) || !transport.IsUnreachable(err) {
		t.Errorf("error %v, want the end of the context and the last failure", err)
	}
	lossy.lose.Store(false)

	testenv.Eventually(t, 30*time.Second, "the children are released", func() bool { return len(childrenOf(t, c, gateway)) == 0 })
	if events := must(admin.New(c).History(t.Context(), "sensor#0", 0))(t); len(events) != 2 {
		t.Errorf("%d events, want one registration and one leave", len(events))
	}
}

func TestAddChildWaitsForAnExpiredParent(t *testing.T) {
	s := rollcalltest.New(t)
	c := s.Client() // without a session, it does not notice the expiry by itself
	gateway := keep(t, c, clientsdk.Registration{})
	s.Expire(gateway.ID())
	child := must(gateway.AddChild(t.Context(), clientsdk.ChildRegistration{}))(t)
	if _, ok := childrenOf(t, c, gateway)[child.ID()]; !ok || !strings.HasPrefix(child.ID(), gateway.ID()+".") {
		t.Errorf("%s is no child of the new epoch", child.ID())
	}
}

func TestChildWithATTL(t *testing.T) {
	s := rollcalltest.New(t)
	device := keep(t, s.Client(), clientsdk.Registration{Owner: "ann"})
	typing := must(device.AddChild(t.Context(), clientsdk.ChildRegistration{Service: "lobby", TTL: time.Minute}))(t)
	must(0, errors.Join(typing.Renew(t.Context()), typing.Renew(t.Context())))(t)
	s.Expire(typing.ID())
	if err := typing.Renew(t.Context()); !errors.Is(err, wire.CodeLeaseEnded) || !errors.Is(typing.Err(), clientsdk.ErrExpired) {
		t.Errorf("Renew %v, Err %v", err, typing.Err())
	}
}

func TestKeptLeaseEndsWithAForeignParent(t *testing.T) {
	s := rollcalltest.New(t)
	c := s.Client(clientsdk.Config{Session: true})
	grant := must(c.Grant(t.Context(), "host", wire.Registration{TTLMS: 60_000}, clientsdk.GrantOptions{}))(t)
	reg := clientsdk.Registration{ID: "worker", Parent: &wire.Parent{ID: "host", Epoch: grant.Epoch}}
	worker := must(c.Register(t.Context(), reg))(t)
	renewEpoch(t, s, worker)

	s.Expire("host")
	<-worker.Done()
	if gone, ok := errors.AsType[*clientsdk.LostError](worker.Err()); !ok || !gone.Certificate.WithParent {
		t.Errorf("the lease ended with %v", worker.Err())
	}
	if _, err := c.Register(t.Context(), reg); !errors.Is(err, wire.CodeLeaseEnded) {
		t.Errorf("registration under a dead parent: %v", err)
	}
}
