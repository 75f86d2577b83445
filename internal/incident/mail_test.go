package incident_test

import (
	"encoding/binary"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/tools/incidenttest"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/mail"
)

// These tests cover days. The tests of package node cover the rest with whole nodes.

const defaultMailTTL = 24 * time.Hour

// mailWorld sends mail, and counts the messages that a receiver would get.
type mailWorld struct {
	*incidenttest.World
	sent uint64
	told incident.Step
}

func newMailWorld(t *testing.T, level uint32) *mailWorld {
	return &mailWorld{World: incidenttest.NewWorldAt(t, level, registry.Retention{})}
}

func (w *mailWorld) send(to string, ttl time.Duration) (id mail.MessageID) {
	w.sent++
	binary.BigEndian.PutUint64(id[:], w.sent)
	w.MustApply(&registry.Send{NS: ns, ID: to, Message: id, TTL: uint64(ttl.Milliseconds()), Sender: mail.SenderFrom + "shop"})
	return id
}

// expect lets time pass, and compares the titles and states of the open incidents, and whether they are news.
func (w *mailWorld) expect(d time.Duration, want ...string) {
	w.Helper()
	w.Pass(d.Milliseconds())
	time.Sleep(d)
	w.Snapshot()
	w.Pass(2 * second) // an end waits for a moment

	var got []string
	s := w.Snapshot()
	for _, in := range s.Open {
		got = append(got, fmt.Sprintf("%s %s, news %t", in.Title(), in.Thing().State, in.Worsened > w.told))
	}
	w.told = s.Cursor.Step

	if !slices.Equal(got, want) {
		w.Fatalf("got the open incidents %q, want %q", got, want)
	}
}

func TestUnreadMailWarnsForADay(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newMailWorld(t, core.LatestRules)
		w.send("billing", time.Hour)
		for i := range 500 {
			w.send(fmt.Sprint("valve-", i), defaultMailTTL)
			w.Pass(second)
		}
		w.expect(time.Hour)
		w.send("valve-1", defaultMailTTL)
		w.expect(5 * time.Hour)
		w.send("valve-2", defaultMailTTL)

		w.expect(18*time.Hour-5*time.Minute, "mail for valve expired, news true")
		w.expect(10*time.Minute, "mail for valve expired, news false")
		w.FailOver()
		w.expect(time.Hour, "mail for valve expired, news false")

		w.expect(5*time.Hour, "mail for valve expired, news true") // after a pause of more than 4 hours
		w.expect(23*time.Hour, "mail for valve expired, news false")
		w.expect(time.Hour)
	})
}

func TestMailOpensNoIncidentBelowItsRulesLevel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newMailWorld(t, core.ReliableMailRules-1)
		w.send("export", defaultMailTTL)
		w.MustApply(&registry.Nack{NS: ns, ID: "billing", Messages: []mail.MessageID{w.send("billing", defaultMailTTL)}})

		w.expect(time.Hour)
		w.expect(defaultMailTTL)
	})
}
