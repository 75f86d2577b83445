package rest

import (
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/google/uuid"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/backend/backendtest"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/mail"
)

// viewTimer records how long each view of the replica takes.
type viewTimer struct {
	*backendtest.Node
	views []time.Duration
}

func (v *viewTimer) View(f func(*registry.Replica, time.Duration)) {
	began := time.Now()
	v.Node.View(f)
	v.views = append(v.views, time.Since(began))
}

func pauseOf[T any](scan func(backend.Node) (T, time.Duration)) func(backend.Node) time.Duration {
	return func(n backend.Node) time.Duration {
		_, pause := scan(n)
		return pause
	}
}

// newScanned returns a node with leases of 10 s and mailboxes, and a function that advances its clock.
func newScanned(leases, mailboxes int) (n *backendtest.Node, advance func(time.Duration)) {
	n = backendtest.New(0)
	var now time.Duration
	n.Mono = func() time.Duration { return now }
	n.Replica.Expiry().Tick(now)
	for i := range leases {
		n.Apply(&registry.Grant{NS: "default", ID: fmt.Sprint("web-", i), TTL: 10_000})
	}
	for range mailboxes {
		n.Apply(&registry.Send{NS: "default", ID: uuid.NewString(), Message: mail.MessageID(uuid.New()), TTL: 3_600_000, Body: mail.Body{Data: []byte("1")}})
	}
	return n, func(d time.Duration) {
		for end := now + d; now < end; n.Replica.Expiry().Tick(now) {
			now += expiry.TickEvery
		}
	}
}

func TestLargeScansTakeManyViews(t *testing.T) {
	n, advance := newScanned(7000, 7000)
	advance(8 * time.Second)
	for _, scan := range []func(backend.Node) time.Duration{pauseOf(scanSilent), pauseOf(scanMailboxes)} {
		timer := &viewTimer{Node: n}
		if pause := scan(timer); len(timer.views) < 4 || pause < 200*time.Millisecond {
			t.Errorf("%d views and a pause of %v", len(timer.views), pause)
		}
	}
}

// BenchmarkScans reports the share of a core that scans take while clients ask all the time,
// and how long a step holds the lock of the replica.
func BenchmarkScans(b *testing.B) {
	n, advance := newScanned(1_000_000, 100_000)
	measure := func(name string, scan func(backend.Node) time.Duration) {
		b.Run(name, func(b *testing.B) {
			timer := &viewTimer{Node: n}
			var pauses time.Duration
			for b.Loop() {
				pauses += scan(timer)
			}
			slices.Sort(timer.views)
			b.ReportMetric(100*b.Elapsed().Seconds()/(b.Elapsed()+pauses).Seconds(), "%core")
			b.ReportMetric(float64(timer.views[len(timer.views)*95/100].Microseconds()), "p95-µs/lock")
		})
	}
	measure("100k mailboxes", pauseOf(scanMailboxes))
	measure("1M leases", pauseOf(scanSilent))
	advance(6 * time.Second)
	measure("1M silent leases", pauseOf(scanSilent))
}
