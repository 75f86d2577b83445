package budget

import (
	"errors"
	"fmt"
	"io"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/internal/tenancy"
)

const mib = 1 << 20

func token(id, ns string) Caller { return Caller{Token: id, Tenant: tenancy.Of(id, []string{ns})} }

// fill takes responses of 1 MiB until the caller would have to wait, and returns their number.
func fill(b *Budget, who Caller) (n int) {
	for new(b.For(who)).TrySettle(mib) {
		n++
	}
	return n
}

func TestLimitsOfCallersTenantsAndTheNode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New("responses", 32*mib)
		for i, step := range []struct {
			who  Caller
			gets int
			err  string
		}{
			{Caller{Token: "ticket:a/eve", IsOwner: true, Tenant: tenancy.OfOwner("a", "eve")}, 1, "caller"},
			{token("1", "a"), 6, "caller"},
			{token("2", "a"), 6, "caller"},
			{token("3", "a"), 6, "caller"},
			{token("4", "a"), 1, "caller"},
			{Caller{Address: netip.MustParseAddr("2001:db8::1")}, 6, "caller"},
			{Caller{Address: netip.MustParseAddr("2001:db8::2")}, 0, "caller"},
			{Caller{Address: netip.MustParseAddr("10.0.0.1")}, 6, "caller"},
			{token("5", "b"), 0, "node"},
		} {
			if got := fill(b, step.who); got != step.gets {
				t.Errorf("step %d: %d MiB, want %d", i, got, step.gets)
			}
			hold, began := b.For(step.who), time.Now()
			err := hold.Reserve(t.Context(), mib)
			if step.err == "node" && !errors.Is(err, backend.ErrOverloaded) || step.err == "caller" && !errors.As(err, new(*problem.RateLimitError)) {
				t.Errorf("step %d: %v", i, err)
			}
			if waited := time.Since(began); waited != stallTimeout || hold.Settle(t.Context(), Small, nil) != nil {
				t.Errorf("step %d: waited %v, or a small response was refused", i, waited)
			}
		}
	})
}

func TestSharedResponseCountsOnce(t *testing.T) {
	b, page := New("responses", 32*mib), new(int)
	holds := make([]Hold, 100)
	for i := range holds {
		holds[i] = b.For(token(fmt.Sprint(i%2), "a"))
		if err := holds[i].Settle(t.Context(), 10*mib, page); err != nil {
			t.Fatal(err)
		}
	}
	for i := range holds {
		if b.Bytes() != 10*mib {
			t.Fatalf("%d bytes for %d holds", b.Bytes(), len(holds)-i)
		}
		holds[i].Release()
	}
	if b.Bytes() != 0 || len(b.accounts) != 0 {
		t.Errorf("%d bytes and %d accounts are left", b.Bytes(), len(b.accounts))
	}
}

func TestRequestsWaitWhileResponsesAreRead(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := New("responses", 32*mib)
		slow := b.For(token("1", "a"))
		slow.Force(10 * mib)
		var clients sync.WaitGroup
		var most atomic.Int64
		for range 200 {
			clients.Go(func() {
				hold := b.For(token("1", "a"))
				defer hold.Release()
				if err := errors.Join(hold.Reserve(t.Context(), mib), hold.Settle(t.Context(), 2*mib, nil)); err != nil {
					t.Error(err)
				}
				most.Store(max(most.Load(), int64(b.Bytes())))
				time.Sleep(10 * time.Millisecond)
			})
		}
		for range 5 {
			time.Sleep(2 * time.Second)
			_ = slow.Write(io.Discard, []byte("x"))
		}
		slow.Release()
		clients.Wait()
		if most.Load() > 14*mib || b.Bytes() != 0 || len(b.accounts)+len(b.blocked) != 0 {
			t.Errorf("%d bytes at most; %d bytes and %d accounts are left", most.Load(), b.Bytes(), len(b.accounts))
		}
	})
}
