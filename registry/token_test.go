package registry

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/policy"
	"github.com/rollcall/rollcall/registry/record"
	"github.com/rollcall/rollcall/registry/tables"
)

const dayMS = 24 * 60 * 60 * 1000

func newTokenBench(t testing.TB) *bench {
	b := newBench(t)
	b.entry(&SetRules{Level: core.TokenRules})
	return b
}

func createToken(id, role string) *CreateToken {
	return &CreateToken{policy.Token{ID: id, Role: role, Hash: sha256.Sum256([]byte(id))}}
}

func revokeFirst(secrets ...byte) *RevokeToken {
	c := &RevokeToken{ID: "first"}
	for _, s := range secrets {
		c.FirstTokens = append(c.FirstTokens, [32]byte{s})
	}
	return c
}

// wantCode applies commands as one entry. Each must have that code.
func (b *bench) wantCode(want core.Code, commands ...Command) {
	b.t.Helper()
	for i, r := range b.entry(commands...).Results {
		if r.Code != want {
			b.t.Fatalf("%+v has code %d, want %d", commands[i], r.Code, want)
		}
	}
}

// wantTokens compares the ids of all tokens, with a minus before the revoked ones.
func (b *bench) wantTokens(want string) {
	b.t.Helper()
	var ids []string
	for _, t := range b.r.Policy().Tokens() {
		if t.RevokedAt != 0 {
			t.ID = "-" + t.ID
		}
		ids = append(ids, t.ID)
	}
	if got := strings.Join(ids, " "); got != want {
		b.t.Fatalf("the tokens are %q, want %q", got, want)
	}
	b.check()
}

func (b *bench) passDays(days int) {
	for range int64(days) * dayMS / advanceMax {
		b.at.Index++
		b.wall += advanceMax
		b.r.Apply(b.at, &Entry{Wall: b.wall, Advance: advanceMax}, b.mono)
	}
}

func TestATokenIsCreatedAndRevokedOnce(t *testing.T) {
	b := newTokenBench(t)
	want := policy.Token{
		ID: "a", Name: "web", Role: "service", Hash: [32]byte{1, 31: 2}, Namespaces: []string{"prod"},
		IDs: []string{"web-*", "db"}, ExpiresAt: 9_000_000, CreatedBy: "first",
	}
	b.wantCode(core.OK, &CreateToken{want})
	want.CreatedAt = b.wall
	b.wantCode(core.Taken, createToken("a", policy.AdminRole))
	b.wantCode(core.NotFound, &RevokeToken{ID: "b"})
	valid := b.r.core.Sum
	b.wantCode(core.OK, &RevokeToken{ID: "a"})
	want.RevokedAt = b.wall
	b.wantCode(core.Duplicate, &RevokeToken{ID: "a"}, &CreateToken{want})
	if got, _ := b.r.Policy().Token("a"); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if b.r.core.Sum == valid {
		t.Error("the digest does not show a revocation")
	}
	if !b.r.Unchanged() {
		t.Error("a cluster that has only tokens does not count as new")
	}
}

func TestNothingOfLevel2IsWrittenBelowIt(t *testing.T) {
	for level := range uint32(core.TokenRules) {
		with, without := newBench(t), newBench(t)
		for _, b := range []*bench{with, without} {
			b.entry(&SetRules{Level: level})
			b.grant("a")
		}
		with.wantCode(core.RulesTooOld, createToken("a", policy.AdminRole), revokeFirst(1), &SetQuotas{policy.Quotas{Leases: 1}})
		with.entry(&Evict{NS: "ns", ID: "a", By: "first"})
		without.entry()
		without.entry(&Evict{NS: "ns", ID: "a"})
		if with.r.Digest() != without.r.Digest() || !reflect.DeepEqual(with.saved(), without.saved()) {
			t.Errorf("commands of level 2 changed a state of level %d", level)
		}
	}
	if got := string((&Evict{NS: "n", ID: "i"}).encode(nil)); got != "\x06\x01n\x01i" {
		t.Errorf("older nodes cannot read the eviction %q", got)
	}
}

func TestTheFirstTokenIsRevokedOnlyBesideAnotherAdmin(t *testing.T) {
	b := newTokenBench(t)
	inNS, ofIDs, expired := createToken("ns", policy.AdminRole), createToken("ids", policy.AdminRole), createToken("expired", policy.AdminRole)
	inNS.Token.Namespaces, ofIDs.Token.IDs, expired.Token.ExpiresAt = []string{"a"}, []string{"a*"}, b.wall
	b.wantCode(core.OK, inNS, ofIDs, expired, createToken("op", "operator"), createToken("gone", policy.AdminRole), &RevokeToken{ID: "gone"})
	b.wantCode(core.NoOtherAdmin, revokeFirst(1, 2))
	b.wantCode(core.OK, createToken("admin", policy.AdminRole))
	b.saved()
	b.wantCode(core.OK, revokeFirst(1, 2))
	if b.r.FlushSize() == 0 {
		t.Error("the revocation does not ask for a flush")
	}
	b.wantCode(core.Duplicate, revokeFirst(2))
	if !b.r.Policy().FirstTokenRevoked([32]byte{1}) || !b.r.Policy().FirstTokenRevoked([32]byte{2}) || b.r.Policy().FirstTokenRevoked([32]byte{3}) {
		t.Errorf("the policy is %+v", b.r.Policy().Snapshot())
	}
}

func TestEndedTokensAreKeptFor30Days(t *testing.T) {
	b := newTokenBench(t)
	expires := createToken("b", "reader")
	expires.Token.ExpiresAt = b.wall + 10*dayMS
	b.wantCode(core.OK, createToken("a", "reader"), expires, createToken("c", "reader"), &RevokeToken{ID: "c"})
	d := b.saved()
	b.passDays(29)
	b.wantTokens("a b -c")
	b.passDays(10)
	b.wantTokens("a b")
	b.passDays(2)
	d.flush(b.r.State)
	b.restart(d, Restoration{})
	b.wantTokens("a")
}

func TestAWrongClockDestroysNoToken(t *testing.T) {
	const wrong = 3000 * dayMS
	b := newTokenBench(t)
	c := createToken("a", "reader")
	c.Token.ExpiresAt = b.wall + 40*dayMS
	b.wantCode(core.OK, c)
	b.wall += wrong
	b.passDays(1)
	b.wall -= wrong
	b.passDays(60)
	b.wantTokens("a")
}

func TestTokensHaveALimit(t *testing.T) {
	b := newTokenBench(t)
	for i := range policy.MaxTokens {
		b.wantCode(core.OK, createToken(fmt.Sprint(i), "reader"))
	}
	b.wantCode(core.TooManyTokens, createToken("more", "reader"))
	b.wantCode(core.OK, &RevokeToken{ID: "7"}, createToken("more", "reader"))
	if _, kept := b.r.Policy().Token("7"); kept {
		t.Error("the revoked token did not give way")
	}
	other := newTokenBench(t)
	other.wantCode(core.OK, createToken("own", policy.AdminRole))
	other.restart(b.saved(), Restoration{Policy: other.r.Policy().Snapshot()})
	if _, kept := other.r.Policy().Token("own"); !kept || len(other.r.Policy().Tokens()) != policy.MaxTokens {
		t.Errorf("a restore left %d tokens; the cluster's own is among them: %v", len(other.r.Policy().Tokens()), kept)
	}
}

func TestARestoreBringsBackNoRevokedToken(t *testing.T) {
	b := newTokenBench(t)
	b.wantCode(core.OK, createToken("a", policy.AdminRole), createToken("b", "reader"), createToken("c", "reader"))
	backup := b.saved()
	b.wantCode(core.OK, &RevokeToken{ID: "b"})
	b.passDays(31) // b is forgotten
	b.wantCode(core.OK, &RevokeToken{ID: "c"}, createToken("d", "reader"), revokeFirst(1), &SetQuotas{policy.Quotas{Leases: 5}})
	for range 2 {
		b.restart(backup, Restoration{Policy: b.r.Policy().Snapshot()})
		b.wantTokens("a -c d")
		if !b.r.Policy().FirstTokenRevoked([32]byte{1}) || b.r.Policy().Quotas().Leases != 5 {
			t.Fatalf("the policy is %+v", b.r.Policy().Snapshot())
		}
	}
	b.passDays(31)
	b.wantTokens("a d")
}

func TestANewClusterGetsTheTokensOfABackup(t *testing.T) {
	lost, b := newTokenBench(t), newTokenBench(t)
	lost.wantCode(core.OK, createToken("a", policy.AdminRole), createToken("b", "reader"), &RevokeToken{ID: "b"}, revokeFirst(1))
	b.passDays(1)
	b.wantCode(core.OK, createToken("own", policy.AdminRole), createToken("typo", "reader"), &RevokeToken{ID: "typo"})
	b.restart(lost.saved(), Restoration{Policy: b.r.Policy().Snapshot()})
	b.wantTokens("a -b own -typo")
	if !b.r.Policy().FirstTokenRevoked([32]byte{1}) {
		t.Error("the first token came back")
	}
}

func TestALostTokenRecordIsNoticed(t *testing.T) {
	b := newTokenBench(t)
	b.wantCode(core.OK, createToken("a", "reader"))
	d := b.saved()
	delete(d.records, string(rune(record.KindMeta))+"tokena")
	if _, err := d.load(); !errors.Is(err, record.ErrInconsistent) {
		t.Errorf("got %v", err)
	}
}

func TestAnEvictionNamesItsToken(t *testing.T) {
	b := newTokenBench(t)
	epoch := b.grant("a")
	out := b.entry(&Evict{NS: "ns", ID: "a", By: "op"}, &Evict{NS: "ns", ID: "a", By: "late"})
	forwarded, err := DecodeResults(AppendResults(nil, out.Results))
	if err != nil {
		t.Fatal(err)
	}
	loaded, err := b.saved().load()
	if err != nil {
		t.Fatal(err)
	}
	stored, _ := loaded.History().EndRecordOf(epoch)
	events, _ := loaded.History().EventsAfter(epoch, 1)
	for where, c := range map[string]*lease.EndRecord{
		"result": forwarded[0].EndRecord, "repeated result": forwarded[1].EndRecord, "record": &stored, "event": events[0].EndRecord,
	} {
		if c.EvictedBy != "op" || c.Cause != lease.CauseEvicted {
			t.Errorf("the %s has %+v", where, c)
		}
	}
}

func drawPolicyCommand(t *rapid.T) Command {
	id := someID.Draw(t, "token")
	create := createToken(id, policy.AdminRole)
	create.Token.ExpiresAt = rapid.Int64Range(0, 100_000).Draw(t, "expires")
	return rapid.SampledFrom([]Command{
		create, &RevokeToken{ID: id}, revokeFirst(id[0]), &Evict{NS: "a", ID: id, By: id},
		&SetRules{Level: core.NamespaceRules}, &LimitNamespaces{}, &LimitNamespaces{Max: 1},
		addKey("a", id), addKey("x:a", id), &RevokeTicketKey{"a", id},
		&SetRules{Level: core.RemovalRules}, &RecordRemoval{Server: id},
		&WriteIncidents{Records: []tables.Record{{Key: tables.Key{Table: 1, NS: "a", Name: id}, Value: id}}, Limit: 3, LimitPerNS: 2},
		&WriteIncidents{Records: []tables.Record{{Key: tables.Key{Table: 1, NS: "a", Name: id}}, {Key: tables.Key{Table: 2}, Value: id}}},
		&WriteJob{Write: WriteIncidents{Records: []tables.Record{{Key: tables.Key{Table: 3}, Value: id}}}, IfEpoch: new(uint64), Ping: Ping{NS: "a", ID: id, TTL: 1000}, Pings: true},
		&WriteJob{Ping: Ping{NS: "a", ID: id, TTL: 1000}, Pings: true, Leaves: true},
		&SetRules{Level: core.TokenRules}, &SetQuotas{}, &SetQuotas{policy.Quotas{Leases: 2, MailBytes: 300}},
		&Txn{If: []Condition{{NS: "a", ID: id}}, Then: []Command{&Grant{NS: "a", ID: id, TTL: 1000, Draining: true}, &Grant{NS: "x:a", ID: id, TTL: 1000}}},
	}).Draw(t, "policy")
}

// Tokens and quotas, among all other commands, survive a kill at any moment.
func TestImageAndLogMakeTheSamePolicy(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		d, r := &disk{records: make(map[string][]byte)}, NewReplica("n1")
		for i := range rapid.Uint64Range(1, 40).Draw(t, "entries") {
			e, at := drawEntry(t, r.Revision()), Position{Index: i + 1, Term: 1}
			e.Advance *= 20
			e.Commands = append(e.Commands, drawPolicyCommand(t))
			r.Apply(at, &e, 0)
			d.log = append(d.log, logged{at, e.Append(nil), r.Digest(), services(r.State)})
			if rapid.Bool().Draw(t, "flush") {
				d.flush(r.State)
			}
			if loaded, err := d.load(); err != nil || !reflect.DeepEqual(loaded.Policy().Snapshot(), r.Policy().Snapshot()) {
				t.Fatalf("another policy after entry %d: %v", at.Index, err)
			}
		}
	})
}

func TestServicesOfATokenNeedTheirLevelAndAreStored(t *testing.T) {
	b := newBenchAt(t, &SetRules{Level: core.ServiceTokenRules - 1})
	create := &CreateToken{Token: policy.Token{ID: "a", Role: policy.AdminRole, Services: []string{"pay", "web-*"}}}
	if r, _ := b.applyOne(create); r.Code != core.RulesTooOld {
		t.Errorf("below the level: code %d", r.Code)
	}
	b.entry(&SetRules{Level: core.ServiceTokenRules}, create)
	b.reload()
	b.check()
	if got, _ := b.r.Policy().Token("a"); len(got.Services) != 2 {
		t.Errorf("the token is loaded as %+v", got)
	}
	b.wantCode(core.NoOtherAdmin, revokeFirst(1))
}

func TestRecipientsOfATokenNeedTheirLevelAndAreStored(t *testing.T) {
	for _, services := range [][]string{nil, {policy.NoService}, {"valves"}} {
		b := newBenchAt(t, &SetRules{Level: core.DeviceTokenRules - 1})
		create := &CreateToken{Token: policy.Token{ID: "a", Services: services, SendTo: []string{"backend", "hub-*"}}}
		b.wantCode(core.RulesTooOld, create)

		decoded, err := DecodeCommands(AppendCommands(nil, []Command{create}))
		if err != nil {
			t.Fatal(err)
		}
		b.entry(&SetRules{Level: core.DeviceTokenRules}, decoded[0])
		b.reload()
		b.check()

		got, _ := b.r.Policy().Token("a")
		if !reflect.DeepEqual(got.Services, services) || !reflect.DeepEqual(got.SendTo, create.Token.SendTo) {
			t.Errorf("got %+v, want %+v", got, create.Token)
		}
	}
}
