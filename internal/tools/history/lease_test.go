package history

import (
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

func TestLeases(t *testing.T) {
	checkHistories(t, []testHistory{
		{"a life", func(s *script) {
			s.answerGrant(s.beginGrant(), 5, 0)
			s.recordRenewal(5, 1)
			s.recordRenewal(5, 4)
			s.answerRenewal(s.Renew(0, "a", 5, 4), true)
			s.recordRead(5, 4)
			advanceTime(ttl)
			s.recordReadOfEnded(newCertificate(5, 4, "expired"))
			s.answerEnded(s.Renew(0, "a", 5, 5), newCertificate(5, 4, "expired"))
			s.answerGrant(s.beginGrant(), 9, 0)
			s.answerSuperseded(s.Renew(0, "a", 5, 5), 9)
			s.answer(s.Leave(0, "a", 9), 200, newCertificate(9, 0, "left"))
			s.answer(s.Leave(0, "a", 9), 200, newCertificate(9, 0, "left"))
		}, ""},
		{"a renewal after a burial", func(s *script) {
			s.answerGrant(s.beginGrant(), 5, 0)
			advanceTime(ttl)
			s.recordReadOfEnded(newCertificate(5, 0, "expired"))
			s.recordRenewal(5, 1)
		}, "renew a epoch 5 seq 1"},
		{"a renewal by an old epoch", func(s *script) {
			s.answerGrant(s.beginGrant(), 5, 0)
			s.answerGrant(s.beginGrant(), 7, 5)
			s.recordRenewal(5, 1)
		}, "renew a epoch 5"},
		{"a seq that goes back", func(s *script) {
			s.answerGrant(s.beginGrant(), 5, 0)
			s.recordRenewal(5, 2)
			s.recordRenewal(5, 1)
		}, "seq 1"},
		{"a duplicate that is none", func(s *script) {
			s.answerGrant(s.beginGrant(), 5, 0)
			s.recordRenewal(5, 2)
			s.answerRenewal(s.Renew(0, "a", 5, 1), true)
		}, "duplicate"},
		{"a renewal that a node sent twice", func(s *script) {
			s.answerGrant(s.beginGrant(), 5, 0)
			s.answerRenewal(s.Renew(0, "a", 5, 1), true)
			o := s.Renew(0, "a", 5, 2)
			advanceTime(ttl)
			s.answerEnded(o, newCertificate(5, 2, "expired"))
		}, ""},
		{"a stale sequence that is none", func(s *script) {
			s.answerGrant(s.beginGrant(), 5, 0)
			s.refuse(s.Renew(0, "a", 5, 1), wire.CodeStaleSequence, func(p *wire.Problem) { p.CurrentSeq = new(uint64(3)) })
		}, "stale_sequence"},
		{"an epoch that goes back", func(s *script) {
			s.answerGrant(s.beginGrant(), 5, 0)
			s.answerGrant(s.beginGrant(), 4, 5)
		}, "epoch 4"},
		{"two holders", func(s *script) {
			s.answerGrant(s.beginGrant(), 5, 0)
			s.answerGrant(s.beginGrant(), 6, 0)
		}, "epoch 6"},
		{"a lock that was taken", func(s *script) {
			s.answerGrant(s.beginGrant(), 5, 0)
			o := s.Grant(1, "a", Terms{TTL: ttl, IfAbsent: true})
			s.refuse(o, wire.CodeIDTaken, func(p *wire.Problem) { p.Holder = &wire.Holder{Epoch: 5} })
			advanceTime(ttl)
			s.answerGrant(s.Grant(1, "a", Terms{TTL: ttl, IfAbsent: true}), 8, 0)
		}, ""},
		{"a lock that was taken over", func(s *script) {
			s.answerGrant(s.beginGrant(), 5, 0)
			s.answerGrant(s.Grant(1, "a", Terms{TTL: ttl, IfAbsent: true}), 8, 5)
		}, "epoch 8"},
		{"superseded by nobody", func(s *script) {
			s.answerGrant(s.beginGrant(), 5, 0)
			s.answerSuperseded(s.Renew(0, "a", 5, 1), 9)
		}, "superseded"},
		{"a lease that nobody knows", func(s *script) {
			s.answerGrant(s.beginGrant(), 5, 0)
			s.refuse(s.Renew(0, "a", 5, 1), wire.CodeLeaseNotFound, nil)
		}, "lease_not_found"},
		{"an eviction", func(s *script) {
			s.refuse(s.Evict(1, "a"), wire.CodeLeaseNotFound, nil)
			s.answerGrant(s.beginGrant(), 5, 0)
			s.answer(s.Evict(1, "a"), 200, newCertificate(5, 0, "evicted"))
			s.answerEnded(s.Leave(0, "a", 5), newCertificate(5, 0, "evicted"))
			s.Certificate(2, newCertificate(5, 0, "evicted"))
		}, ""},
		{"a leave that nobody asked for", func(s *script) {
			s.answerGrant(s.beginGrant(), 5, 0)
			s.recordReadOfEnded(newCertificate(5, 0, "left"))
		}, "left"},
	})
}

func TestExpiryIsNeverEarly(t *testing.T) {
	checkHistories(t, []testHistory{
		{"on time", func(s *script) {
			s.answerGrant(s.beginGrant(), 5, 0)
			advanceTime(ttl)
			s.answerEnded(s.Renew(0, "a", 5, 1), newCertificate(5, 0, "expired"))
		}, ""},
		{"early", func(s *script) {
			s.answerGrant(s.beginGrant(), 5, 0)
			advanceTime(ttl - 1)
			s.answerEnded(s.Renew(0, "a", 5, 1), newCertificate(5, 0, "expired"))
		}, "expired"},
		{"early after a renewal", func(s *script) {
			s.answerGrant(s.beginGrant(), 5, 0)
			advanceTime(ttl / 2)
			s.recordRenewal(5, 1)
			advanceTime(ttl / 2)
			s.recordReadOfEnded(newCertificate(5, 1, "expired"))
		}, "expired"},
		{"not extended by a duplicate", func(s *script) {
			s.answerGrant(s.beginGrant(), 5, 0)
			s.recordRenewal(5, 1)
			advanceTime(ttl / 2)
			s.answerRenewal(s.Renew(0, "a", 5, 1), true)
			advanceTime(ttl / 2)
			s.recordReadOfEnded(newCertificate(5, 1, "expired"))
		}, ""},
		{"early, as an absence in a list", func(s *script) {
			s.answerGrant(s.beginGrant(), 5, 0)
			s.answer(s.List(1, []string{"a", "b"}), 200, wire.AlivePage{})
		}, "list"},
		{"early, as a new grant", func(s *script) {
			s.answerGrant(s.beginGrant(), 5, 0)
			s.answerGrant(s.beginGrant(), 6, 0)
		}, "grant"},
		{"early, as an event", func(s *script) {
			s.answerGrant(s.beginGrant(), 5, 0)
			advanceTime(ttl - 1)
			s.Certificate(1, newCertificate(5, 0, "expired"))
		}, "event"},
		{"seen alive after an event", func(s *script) {
			s.answerGrant(s.beginGrant(), 5, 0)
			advanceTime(ttl)
			s.Certificate(1, newCertificate(5, 0, "expired"))
			s.recordRead(5, 0)
		}, "epoch 5"},
		{"a certificate that knows less than was acknowledged", func(s *script) {
			s.answerGrant(s.beginGrant(), 5, 0)
			s.recordRenewal(5, 1)
			advanceTime(ttl)
			s.recordReadOfEnded(newCertificate(5, 0, "expired"))
		}, "seq 0"},
		{"what may have been renewed, later", func(s *script) {
			s.answerGrant(s.beginGrant(), 5, 0)
			advanceTime(ttl / 2)
			s.Renew(0, "a", 5, 1)
			advanceTime(ttl)
			s.answerEnded(s.Renew(0, "a", 5, 1), newCertificate(5, 1, "expired"))
		}, ""},
		{"what may have been renewed, as if it had not", func(s *script) {
			s.answerGrant(s.beginGrant(), 5, 0)
			advanceTime(ttl / 2)
			s.Renew(0, "a", 5, 1)
			advanceTime(ttl / 2)
			s.answerEnded(s.Renew(0, "a", 5, 1), newCertificate(5, 0, "expired"))
		}, ""},
		{"what was renewed by an open call, early", func(s *script) {
			s.answerGrant(s.beginGrant(), 5, 0)
			advanceTime(ttl / 2)
			s.Renew(0, "a", 5, 1)
			advanceTime(ttl / 2)
			s.answerEnded(s.Renew(0, "a", 5, 1), newCertificate(5, 1, "expired"))
		}, "seq 1"},
	})
}

func TestIdempotencyKeys(t *testing.T) {
	keyed := Terms{Key: "k", TTL: ttl}
	checkHistories(t, []testHistory{
		{"the same again", func(s *script) {
			s.answerGrant(s.Grant(0, "a", keyed), 5, 0)
			s.recordRenewal(5, 1)
			s.answer(s.Grant(0, "a", keyed), 200, wire.Grant{ID: "a", Epoch: 5, Seq: 1, Revision: 5})
			s.answerGrant(s.beginGrant(), 8, 5)
			s.answerSuperseded(s.Grant(0, "a", keyed), 8)
			advanceTime(ttl)
			s.answerEnded(s.Grant(0, "a", keyed), newCertificate(5, 1, "replaced"))
		}, ""},
		{"two lost responses whose epochs only end records name", func(s *script) {
			other := Terms{TTL: ttl, Key: "other"}
			s.Grant(0, "a", keyed)
			s.Grant(1, "a", other)
			advanceTime(ttl)
			s.answerEnded(s.Grant(0, "a", keyed), newCertificate(5, 0, "replaced"))
			s.answerEnded(s.Grant(1, "a", other), newCertificate(6, 0, "expired"))
		}, ""},
		{"a lost response, replaced by no grant", func(s *script) {
			s.Grant(0, "a", keyed)
			advanceTime(ttl)
			s.answerEnded(s.Grant(0, "a", keyed), newCertificate(5, 0, "replaced"))
		}, "replaced"},
		{"another epoch", func(s *script) {
			s.answerGrant(s.Grant(0, "a", keyed), 5, 0)
			s.answerGrant(s.Grant(0, "a", keyed), 6, 5)
		}, "is now 6, and was 5"},
		{"a lost answer", func(s *script) {
			s.answerGrant(s.beginGrant(), 3, 0)
			s.Grant(0, "a", keyed)
			s.recordRead(5, 0)
			s.answer(s.Grant(0, "a", keyed), 200, wire.Grant{ID: "a", Epoch: 5, Revision: 5, ReplacedEpoch: 3})
		}, ""},
		{"a lost answer, seen and gone again", func(s *script) {
			s.answerGrant(s.beginGrant(), 3, 0)
			s.Grant(0, "a", keyed)
			s.recordRead(5, 0)
			s.recordRead(3, 0)
		}, "epoch 3"},
		{"extended by its key", func(s *script) {
			s.answerGrant(s.Grant(0, "a", keyed), 5, 0)
			advanceTime(ttl / 2)
			s.answer(s.Grant(0, "a", keyed), 200, wire.Grant{ID: "a", Epoch: 5, Revision: 5})
			advanceTime(ttl / 2)
			s.recordReadOfEnded(newCertificate(5, 0, "expired"))
		}, ""},
	})
}

func TestReadsAreLinearizable(t *testing.T) {
	checkHistories(t, []testHistory{
		{"concurrent", func(s *script) {
			s.answerGrant(s.beginGrant(), 5, 0)
			o := s.Renew(0, "a", 5, 1)
			s.recordRead(5, 0)
			s.recordRead(5, 1)
			s.answerRenewal(o, false)
		}, ""},
		{"back and forth", func(s *script) {
			s.answerGrant(s.beginGrant(), 5, 0)
			o := s.Renew(0, "a", 5, 1)
			s.recordRead(5, 1)
			s.recordRead(5, 0)
			s.answerRenewal(o, false)
		}, "get a"},
		{"stale", func(s *script) {
			s.answerGrant(s.beginGrant(), 5, 0)
			s.recordRenewal(5, 1)
			s.recordRead(5, 0)
		}, "get a"},
		{"a stale list", func(s *script) {
			s.answerGrant(s.beginGrant(), 5, 0)
			s.recordRenewal(5, 1)
			s.answer(s.List(1, []string{"a"}), 200, wire.AlivePage{Alive: []wire.Lease{{ID: "a", Epoch: 5}}})
		}, "list a"},
		{"a renewal that nobody sent", func(s *script) {
			s.answerGrant(s.beginGrant(), 5, 0)
			s.recordRead(5, 1)
		}, "get a"},
		{"without an answer", func(s *script) {
			s.answerGrant(s.beginGrant(), 5, 0)
			s.Get(1, "a")
			s.refuse(s.Get(1, "a"), wire.CodeNoLeader, nil)
			s.Get(1, "a").Drop()
		}, ""},
		{"a revision that goes back", func(s *script) {
			s.answerGrant(s.beginGrant(), 5, 0)
			s.recordRenewal(5, 1)
			s.recordSend("m1", 1)
		}, "was answered revision 1"},
		{"what was refused", func(s *script) {
			s.answerGrant(s.beginGrant(), 5, 0)
			s.refuse(s.Renew(0, "a", 5, 2_000_000), wire.CodeInvalidRequest, nil)
			s.refuse(s.Leave(0, "a", 5), wire.CodeOverloaded, nil)
			s.recordRead(5, 0)
		}, ""},
	})
}
