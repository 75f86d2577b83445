package mail_test

import (
	"fmt"
	"testing"

	"github.com/rollcall/rollcall/internal/protocol/ticketid"
	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
)

func TestARoomAndAServiceShareNoMail(t *testing.T) {
	b := testbed.NewSharedName(t, core.RoomRules)
	b.Deliver(testbed.SentBy("token:t", testbed.ToRoom(1)), 2, 0)

	b.Expect(core.OK, testbed.GrantInRoom("plain", lease.Spec{}))
	b.Expect(core.OK, testbed.GrantInRoom("owned", lease.Spec{Owner: "ann", Port: 80}))
	b.Expect(core.OK, testbed.GrantInRoom("valve", lease.Spec{Owner: "valve"}))
	b.Deliver(testbed.SentBy("owner:ann", testbed.ToRoom(2)), 2, 0)
	b.Deliver(testbed.SentBy("token:t", testbed.ToRoom(3)), 4, 0)
	b.Deliver(testbed.ToRoom(4), 4, 0)

	b.Shows(testbed.AnnsTab, 1, 2)
	b.Shows("bot", 1, 2, 3, 4)
	b.Shows("plain", 3, 4)
	b.Shows("owned", 3, 4)
	b.Shows("valve", 3, 4)
}

func TestMailReachesAllLeasesOfANameBelowRoomRules(t *testing.T) {
	b := testbed.NewSharedName(t, core.RoomRules-1)
	b.Expect(core.OK, testbed.GrantInRoom("plain", lease.Spec{}))
	b.Deliver(testbed.SentBy("owner:ann", testbed.ToRoom(1)), 3, 0)
	b.Deliver(testbed.SentBy("token:t", testbed.ToRoom(2)), 3, 0)
}

func TestARoomAndAServiceHaveTheirOwnLimitOfRecipients(t *testing.T) {
	fill := func(grant func(name string) *Grant) *GrantBatch {
		batch := new(GrantBatch)
		for i := range mail.MaxRecipients {
			batch.Grants = append(batch.Grants, *grant(fmt.Sprint(i)))
		}
		return batch
	}

	b := testbed.NewSharedName(t, core.RoomRules)
	b.Expect(core.OK, testbed.GrantInRoom("plain", lease.Spec{}))
	b.Expect(core.OK, fill(func(name string) *Grant {
		return testbed.GrantInRoom(ticketid.Prefix(name)+"d", lease.Spec{Owner: name})
	}))
	b.Expect(core.TooManyRecipients, testbed.SentBy("owner:ann", testbed.ToRoom(1)))
	b.Deliver(testbed.SentBy("token:t", testbed.ToRoom(2)), 2, 0)

	b = testbed.NewSharedName(t, core.RoomRules)
	b.Expect(core.OK, fill(func(name string) *Grant { return testbed.GrantInRoom(name, lease.Spec{}) }))
	b.Deliver(testbed.SentBy("owner:ann", testbed.ToRoom(1)), 2, 0)
	b.Expect(core.TooManyRecipients, testbed.SentBy("token:t", testbed.ToRoom(2)))
}
