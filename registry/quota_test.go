package registry

import (
	"testing"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/policy"
)

func TestTheLeaseQuotaRefusesOnlyNewIDs(t *testing.T) {
	b := newTokenBench(t)
	grant := func(ns, id, key string) *Grant { return &Grant{NS: ns, ID: id, Key: key, TTL: 1000} }
	epoch := b.grant("a")
	b.wantCode(core.OK, &SetQuotas{policy.Quotas{Leases: 2}}, grant("ns", "b", "key"), grant("other", "a", ""))
	b.wantCode(core.OverQuota, grant("ns", "c", ""))

	b.wantCode(core.OK, &SetQuotas{policy.Quotas{Leases: 1}})
	b.wantCode(core.Duplicate, grant("ns", "b", "key"))
	b.wantCode(core.OK, &RenewNamed{"ns", "a", epoch, 1}, grant("ns", "b", ""), &Evict{NS: "ns", ID: "b"})
	b.wantCode(core.OverQuota, grant("ns", "c", ""))
	b.wantCode(core.OK, &Leave{NS: "ns", ID: "a", Epoch: epoch}, grant("ns", "c", ""))
	b.wantCode(core.OK, &SetQuotas{}, grant("ns", "d", ""))
	b.check()
}

func TestTheMailQuotaCountsPendingMessagesAndDeadLetters(t *testing.T) {
	b := newTokenBench(t)
	each := uint64(len(newSend(1).Body.Data)) + messageOverhead
	b.wantCode(core.OK, &Serve{Term: 1, Retention: Retention{Mail: mail.Limits{MaxAttempts: 1}}}, &SetQuotas{policy.Quotas{MailBytes: 2 * each}})
	b.wantCode(core.OK, newSend(1), newSend(2), &Send{NS: "other", ID: "m", TTL: 1000}, &Nack{NS: "ns", ID: "m", Messages: messageIDs(1)})
	b.restart(b.saved(), Restoration{})
	b.wantCode(core.OverQuota, newSend(3), &Send{NS: "ns", ID: "empty", TTL: 1000})
	b.wantCode(core.Duplicate, newSend(2))
	b.wantCode(core.OK, &Requeue{"ns", "m", messageID(1)}, &Ack{NS: "ns", ID: "m", Messages: messageIDs(2)}, newSend(3))
	b.wantCode(core.OverQuota, newSend(4))
	b.passDays(1) // all messages expire
	b.wantCode(core.OK, newSend(4), newSend(5))
	b.check()
}
