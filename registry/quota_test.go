package registry_test

import (
	"testing"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/policy"
)

func TestTheLeaseQuotaRefusesOnlyNewIDs(t *testing.T) {
	b := testbed.NewTokenBench(t)
	grant := func(ns, id, key string) *Grant { return &Grant{NS: ns, ID: id, Key: key, TTL: 1000} }
	epoch := b.Grant("a")
	b.WantCode(core.OK, &SetQuotas{policy.Quotas{Leases: 2}}, grant("ns", "b", "key"), grant("other", "a", ""))
	b.WantCode(core.OverQuota, grant("ns", "c", ""))

	b.WantCode(core.OK, &SetQuotas{policy.Quotas{Leases: 1}})
	b.WantCode(core.Duplicate, grant("ns", "b", "key"))
	b.WantCode(core.OK, &RenewNamed{"ns", "a", epoch, 1}, grant("ns", "b", ""), &Evict{NS: "ns", ID: "b"})
	b.WantCode(core.OverQuota, grant("ns", "c", ""))
	b.WantCode(core.OK, &Leave{NS: "ns", ID: "a", Epoch: epoch}, grant("ns", "c", ""))
	b.WantCode(core.OK, &SetQuotas{}, grant("ns", "d", ""))
	b.Check()
}

func TestTheMailQuotaCountsPendingMessagesAndDeadLetters(t *testing.T) {
	b := testbed.NewTokenBench(t)
	each := uint64(len(testbed.NewSend(1).Body.Data)) + testbed.MessageOverhead
	b.WantCode(core.OK, &Serve{Term: 1, Retention: Retention{Mail: mail.Limits{MaxAttempts: 1}}}, &SetQuotas{policy.Quotas{MailBytes: 2 * each}})
	b.WantCode(core.OK, testbed.NewSend(1), testbed.NewSend(2), &Send{NS: "other", ID: "m", TTL: 1000}, &Nack{NS: "ns", ID: "m", Messages: testbed.MessageIDs(1)})
	b.Restart(b.Saved(), Restoration{})
	b.WantCode(core.OverQuota, testbed.NewSend(3), &Send{NS: "ns", ID: "empty", TTL: 1000})
	b.WantCode(core.Duplicate, testbed.NewSend(2))
	b.WantCode(core.OK, &Requeue{"ns", "m", testbed.MessageID(1)}, &Ack{NS: "ns", ID: "m", Messages: testbed.MessageIDs(2)}, testbed.NewSend(3))
	b.WantCode(core.OverQuota, testbed.NewSend(4))
	b.PassDays(1) // all messages expire
	b.WantCode(core.OK, testbed.NewSend(4), testbed.NewSend(5))
	b.Check()
}
