package registry

import "testing"

func TestTheLeaseQuotaRefusesOnlyNewIDs(t *testing.T) {
	b := newTokenBench(t)
	grant := func(ns, id, key string) *Grant { return &Grant{NS: ns, ID: id, Key: key, TTL: 1000} }
	epoch := b.grant("a")
	b.wantCode(OK, &SetQuotas{Quotas{Leases: 2}}, grant("ns", "b", "key"), grant("other", "a", ""))
	b.wantCode(OverQuota, grant("ns", "c", ""))

	b.wantCode(OK, &SetQuotas{Quotas{Leases: 1}})
	b.wantCode(Duplicate, grant("ns", "b", "key"))
	b.wantCode(OK, &RenewNamed{"ns", "a", epoch, 1}, grant("ns", "b", ""), &Evict{NS: "ns", ID: "b"})
	b.wantCode(OverQuota, grant("ns", "c", ""))
	b.wantCode(OK, &Leave{NS: "ns", ID: "a", Epoch: epoch}, grant("ns", "c", ""))
	b.wantCode(OK, &SetQuotas{}, grant("ns", "d", ""))
	b.check()
}

func TestTheMailQuotaCountsPendingMessagesAndDeadLetters(t *testing.T) {
	b := newTokenBench(t)
	each := uint64(len(newSend(1).Body.Data)) + messageOverhead
	b.wantCode(OK, &Serve{Term: 1, Retention: Retention{Mail: MailLimits{MaxAttempts: 1}}}, &SetQuotas{Quotas{MailBytes: 2 * each}})
	b.wantCode(OK, newSend(1), newSend(2), &Send{NS: "other", ID: "m", TTL: 1000}, &Nack{NS: "ns", ID: "m", Messages: messageIDs(1)})
	b.restart(b.saved(), Restoration{})
	b.wantCode(OverQuota, newSend(3), &Send{NS: "ns", ID: "empty", TTL: 1000})
	b.wantCode(Duplicate, newSend(2))
	b.wantCode(OK, &Requeue{"ns", "m", messageID(1)}, &Ack{NS: "ns", ID: "m", Messages: messageIDs(2)}, newSend(3))
	b.wantCode(OverQuota, newSend(4))
	b.passDays(1) // all messages expire
	b.wantCode(OK, newSend(4), newSend(5))
	b.check()
}
