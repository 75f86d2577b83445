package sim

import (
	"testing"
	"time"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/expiry"
)

// stallKind says why a judge receives no renewals.
type stallKind uint8

const (
	paused     stallKind = iota // its process does not run
	obstructed                  // it cannot commit renewals
	deposed                     // the cluster has no leader
)

// listener is a serving judge that stalls again and again. It has two leases: one that
// a client renews, and a silent one that was never renewed.
type listener struct {
	t      *testing.T
	seed   uint64
	random random
	r      *registry.Replica
	at     registry.Position
	mono   time.Duration
	ttl    time.Duration

	piece   time.Duration // least time between two stalls
	keeps   bool          // requests that are sent during a stall arrive after it; otherwise they are lost
	changes bool          // the leader changes, too
	kind    stallKind     // of the present stall
	stalled bool
	until   time.Duration // end of the stall, or of the time without one
	stalls  time.Duration // sum of all stalls

	living, silent uint64 // epochs
	seq            uint64
	next           time.Duration // when the client sends its next heartbeat
	arrives        time.Duration // when the last heartbeat is committed; 0: none is on its way
}

func newListener(t *testing.T, seed uint64) *listener {
	w := &listener{t: t, seed: seed, random: random(seed), r: registry.NewReplica("n1")}
	w.ttl = w.random.between(2*time.Second, time.Minute).Truncate(time.Millisecond)
	w.keeps, w.changes = w.random.p(0.5), w.random.p(0.5)
	w.piece = w.ttl/4 + 200*time.Millisecond
	if w.keeps {
		w.piece = 200 * time.Millisecond
	}
	w.r.Expiry().Tick(0)
	w.serve()
	w.living, w.silent = w.grant("living"), w.grant("silent")
	w.next = w.ttl / 3
	return w
}

// serve makes the node the leader of the next term.
func (w *listener) serve() {
	w.at.Term++
	w.r.Expiry().Lead(w.at.Term)
	w.apply(&registry.Serve{Term: w.at.Term, ClusterID: "c"})
}

func (w *listener) apply(c registry.Command) registry.Outcome {
	w.at.Index++
	e := registry.Entry{Wall: int64(w.mono / time.Millisecond), Proposer: "n1", Commands: []registry.Command{c}}
	return w.r.Apply(w.at, &e, w.mono)
}

func (w *listener) grant(id string) uint64 {
	out := w.apply(&registry.Grant{NS: ns, ID: id, TTL: uint32(w.ttl / time.Millisecond)})
	return out.Results[0].Lease.Epoch
}

// turn begins or ends a stall when it is time. The last 4T have no stalls.
func (w *listener) turn() {
	if w.mono < w.until {
		return
	}
	if w.stalled {
		w.stalled = false
		w.until = w.mono + w.random.between(w.piece, max(w.piece, w.ttl/2))
		if w.kind == deposed {
			w.serve()
		}
		return
	}
	if w.mono > 16*w.ttl {
		return
	}
	took := w.random.between(expiry.StallAfter+2*expiry.TickEvery, w.ttl/2+time.Second)
	w.stalled, w.until, w.kind = true, w.mono+took, stallKind(w.random.n(2))
	w.stalls += took + 2*expiry.TickEvery
	if w.changes && w.random.p(0.3) {
		w.kind = deposed
		w.r.Expiry().Depose()
	}
}

// client sends a heartbeat of the living lease every T/3. Without an answer it tries
// again after at most T/4.
func (w *listener) client() {
	if w.arrives > 0 && !w.stalled && w.mono >= w.arrives {
		w.seq++
		w.apply(&registry.Renew{Beats: registry.Beats{}.Append(w.living, w.seq)})
		w.arrives, w.next = 0, w.mono+w.ttl/3
	}
	if w.stalled && !w.keeps {
		w.arrives = 0
	}
	if w.mono < w.next {
		return
	}
	w.next = w.mono + w.random.between(w.ttl/24, w.ttl/4)
	if w.arrives == 0 && (!w.stalled || w.keeps) {
		w.arrives = w.mono + w.random.between(0, 60*time.Millisecond)
	}
}

// judge returns the leases that the judge would end now.
func (w *listener) judge() []expiry.Expiration {
	if w.stalled && w.kind == paused {
		return nil
	}
	w.r.Expiry().Tick(w.mono)
	if w.stalled && w.kind == deposed {
		return nil
	}
	w.r.Expiry().SetCommitStall(w.mono, w.stalled)
	overdue := w.r.Expiry().ListOverdue(w.mono, 10)
	for i := range overdue {
		overdue[i].Heard = w.arrives > 0 && overdue[i].Epoch == w.living
	}
	if x, _ := w.r.Decide(w.mono, 10, overdue); x != nil {
		return x.Expirations
	}
	return nil
}

// run returns after how long the silent lease was ended, without the stalls.
func (w *listener) run() time.Duration {
	for expired := time.Duration(0); ; w.mono += expiry.TickEvery {
		w.turn()
		w.client()
		for _, b := range w.judge() {
			if b.Epoch == w.living {
				w.t.Fatalf("seed %d: at %v the living client is to be buried; T %v, stalls %v in all, kept %v", w.seed, w.mono, w.ttl, w.stalls, w.keeps)
			}
			if expired == 0 {
				expired = w.mono - w.stalls
			}
		}
		if w.mono > 20*w.ttl {
			return expired
		}
	}
}

// The judge may stall often, and others may lead in between. Still it ends a silent
// lease when it has listened for T and a half without a renewal. And it never ends a
// lease whose client renews every T/3 and retries, if it listens between two stalls for
// as long as such a client waits between two attempts.
func TestStallsNeitherDelayNorCauseEnds(t *testing.T) {
	latest := 0.0
	for seed := range uint64(300) {
		w := newListener(t, seed+1)
		expired := w.run()
		if expired == 0 || expired > w.ttl*3/2+200*time.Millisecond && !w.changes {
			t.Fatalf("seed %d: T %v, the silent lease was buried after %v beside the stalls", w.seed, w.ttl, expired)
		}
		if !w.changes {
			latest = max(latest, expired.Seconds()/w.ttl.Seconds())
		}
	}
	t.Logf("the latest burial came after %.2f T beside the stalls", latest)
}
