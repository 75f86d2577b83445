package clientsdk

import (
	"context"
	"fmt"
	"net/http"
	"testing"
	"time"
)

// leaveInOutage gives each of n clients a release that waits for the cluster, and returns a function
// that counts their leases.
func (b *bench) leaveInOutage(t *testing.T, n int) (live func() int) {
	t.Helper()
	var leases []*Lease
	for i := range n {
		l, err := b.dialGated(t, 0, endpoints...).Register(t.Context(), Registration{ID: fmt.Sprint("web-", i), TTL: time.Hour})
		if err != nil {
			t.Fatal(err)
		}
		leases = append(leases, l)
	}

	b.all(func(n *modelNode) { n.down = true })
	leaveLater(leases...)
	pass(time.Minute)

	return func() (count int) {
		for _, l := range leases {
			if b.lease(l.ID()).live {
				count++
			}
		}
		return count
	}
}

func leaveLater(leases ...*Lease) {
	ended, cancel := context.WithCancel(context.Background())
	cancel()
	for _, l := range leases {
		_, _ = l.Leave(ended)
	}
}

func TestClientsShareTheRetriesOfTheirReleases(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		live := b.leaveInOutage(t, 100)

		b.forgetHits()
		pass(10 * time.Second)
		if n := len(b.record(http.MethodDelete)); n == 0 || n > 101 {
			t.Errorf("%d releases in 10 s", n)
		}

		b.node("n1", func(n *modelNode) { n.down = false }) // the others stay down
		pass(7 * time.Second)
		if n := live(); n > 0 {
			t.Errorf("%d leases are not released, and would soon expire with the default TTL", n)
		}
	})
}

func TestClientThatCannotConnectHoldsUpNoOther(t *testing.T) {
	bubble(t, func(t *testing.T, b *bench) {
		other := newCluster() // as if behind a proxy that never returns
		stuck := dialReal(t, Config{Endpoints: endpoints, WrapTransport: func(http.RoundTripper) http.RoundTripper { return other }})
		l, err := stuck.Register(t.Context(), Registration{TTL: 2 * time.Second})
		if err != nil {
			t.Fatal(err)
		}
		other.all(func(n *modelNode) { n.down = true })
		leaveLater(l)
		live := b.leaveInOutage(t, 1)

		b.all(func(n *modelNode) { n.down = false })
		pass(time.Minute)
		if live() > 0 {
			t.Error("the lease is not released")
		}
	})
}
