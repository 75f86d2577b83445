package ops

import (
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/mail"
)

// Without a leader, cluster time stands still, and the message may be delivered after all.
func TestStaleReplicaNeitherDeliversNorSkipsAnOverdueMessage(t *testing.T) {
	r, box := registry.NewReplica("n1"), core.Identity{NS: "ns", ID: "door"}
	entry := &registry.Entry{Wall: time.Now().Add(-time.Minute).UnixMilli()}
	for i, ttl := range []uint64{3_600_000, 25_000, 3_600_000} {
		entry.Commands = append(entry.Commands, &registry.Send{NS: box.NS, ID: box.ID, Message: mail.MessageID{byte(i + 1)}, TTL: ttl})
	}
	r.Apply(registry.Position{Index: 1, Term: 1}, entry, 0)
	for staleness, want := range map[time.Duration]int{0: 3, time.Second: 3, time.Minute: 1} {
		page := PendingMessages(r, 0, backend.Status{StalenessKnown: true, Staleness: staleness}, box, 0, want)
		if len(page.Messages) != want || page.Gap != nil || page.Next != page.Messages[want-1].Offset || (page.DueMS > 0) != (want < 3) {
			t.Errorf("at a staleness of %v: %+v", staleness, page)
		}
	}
}
