package policy_test

import (
	"errors"
	"fmt"
	"reflect"
	"strings"
	"testing"

	"pgregory.net/rapid"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/policy"
	"github.com/rollcall/rollcall/registry/record"
	"github.com/rollcall/rollcall/registry/tables"
)

// wantTokens compares the ids of all tokens, with a minus before the revoked ones.
func wantTokens(b *testbed.Bench, want string) {
	b.T.Helper()
	var ids []string
	for _, t := range b.R.Policy().Tokens() {
		if t.RevokedAt != 0 {
			t.ID = "-" + t.ID
		}
		ids = append(ids, t.ID)
	}
	if got := strings.Join(ids, " "); got != want {
		b.T.Fatalf("the tokens are %q, want %q", got, want)
	}
	b.Check()
}

func TestATokenIsCreatedAndRevokedOnce(t *testing.T) {
	b := testbed.NewTokenBench(t)
	want := policy.Token{
		ID: "a", Name: "web", Role: "service", Hash: [32]byte{1, 31: 2}, Namespaces: []string{"prod"},
		IDs: []string{"web-*", "db"}, ExpiresAt: 9_000_000, CreatedBy: "first",
	}
	b.WantCode(core.OK, &CreateToken{Token: want})
	want.CreatedAt = b.Wall
	b.WantCode(core.Taken, testbed.CreateToken("a", policy.AdminRole))
	b.WantCode(core.NotFound, &RevokeToken{ID: "b"})
	valid := CoreOf(b.R.State).Sum
	b.WantCode(core.OK, &RevokeToken{ID: "a"})
	want.RevokedAt = b.Wall
	b.WantCode(core.Duplicate, &RevokeToken{ID: "a"}, &CreateToken{Token: want})
	if got, _ := b.R.Policy().Token("a"); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if CoreOf(b.R.State).Sum == valid {
		t.Error("the digest does not show a revocation")
	}
	if !b.R.Unchanged() {
		t.Error("a cluster that has only tokens does not count as new")
	}
}

func TestTheFirstTokenIsRevokedOnlyBesideAnotherAdmin(t *testing.T) {
	b := testbed.NewTokenBench(t)
	inNS, ofIDs, expired := testbed.CreateToken("ns", policy.AdminRole), testbed.CreateToken("ids", policy.AdminRole), testbed.CreateToken("expired", policy.AdminRole)
	inNS.Token.Namespaces, ofIDs.Token.IDs, expired.Token.ExpiresAt = []string{"a"}, []string{"a*"}, b.Wall
	b.WantCode(core.OK, inNS, ofIDs, expired, testbed.CreateToken("op", "operator"), testbed.CreateToken("gone", policy.AdminRole), &RevokeToken{ID: "gone"})
	b.WantCode(core.NoOtherAdmin, testbed.RevokeFirst(1, 2))
	b.WantCode(core.OK, testbed.CreateToken("admin", policy.AdminRole))
	b.Saved()
	b.WantCode(core.OK, testbed.RevokeFirst(1, 2))
	if b.R.FlushSize() == 0 {
		t.Error("the revocation does not ask for a flush")
	}
	b.WantCode(core.Duplicate, testbed.RevokeFirst(2))
	if !b.R.Policy().FirstTokenRevoked([32]byte{1}) || !b.R.Policy().FirstTokenRevoked([32]byte{2}) || b.R.Policy().FirstTokenRevoked([32]byte{3}) {
		t.Errorf("the policy is %+v", b.R.Policy().Snapshot())
	}
}

func TestEndedTokensAreKeptFor30Days(t *testing.T) {
	b := testbed.NewTokenBench(t)
	expires := testbed.CreateToken("b", "reader")
	expires.Token.ExpiresAt = b.Wall + 10*testbed.DayMS
	b.WantCode(core.OK, testbed.CreateToken("a", "reader"), expires, testbed.CreateToken("c", "reader"), &RevokeToken{ID: "c"})
	d := b.Saved()
	b.PassDays(29)
	wantTokens(b, "a b -c")
	b.PassDays(10)
	wantTokens(b, "a b")
	b.PassDays(2)
	d.Flush(b.R.State)
	b.Restart(d, Restoration{})
	wantTokens(b, "a")
}

func TestAWrongClockDestroysNoToken(t *testing.T) {
	const wrong = 3000 * testbed.DayMS
	b := testbed.NewTokenBench(t)
	c := testbed.CreateToken("a", "reader")
	c.Token.ExpiresAt = b.Wall + 40*testbed.DayMS
	b.WantCode(core.OK, c)
	b.Wall += wrong
	b.PassDays(1)
	b.Wall -= wrong
	b.PassDays(60)
	wantTokens(b, "a")
}

func TestTokensHaveALimit(t *testing.T) {
	b := testbed.NewTokenBench(t)
	for i := range policy.MaxTokens {
		b.WantCode(core.OK, testbed.CreateToken(fmt.Sprint(i), "reader"))
	}
	b.WantCode(core.TooManyTokens, testbed.CreateToken("more", "reader"))
	b.WantCode(core.OK, &RevokeToken{ID: "7"}, testbed.CreateToken("more", "reader"))
	if _, kept := b.R.Policy().Token("7"); kept {
		t.Error("the revoked token did not give way")
	}
	other := testbed.NewTokenBench(t)
	other.WantCode(core.OK, testbed.CreateToken("own", policy.AdminRole))
	other.Restart(b.Saved(), Restoration{Policy: other.R.Policy().Snapshot()})
	if _, kept := other.R.Policy().Token("own"); !kept || len(other.R.Policy().Tokens()) != policy.MaxTokens {
		t.Errorf("a restore left %d tokens; the cluster's own is among them: %v", len(other.R.Policy().Tokens()), kept)
	}
}

func TestARestoreBringsBackNoRevokedToken(t *testing.T) {
	b := testbed.NewTokenBench(t)
	b.WantCode(core.OK, testbed.CreateToken("a", policy.AdminRole), testbed.CreateToken("b", "reader"), testbed.CreateToken("c", "reader"))
	backup := b.Saved()
	b.WantCode(core.OK, &RevokeToken{ID: "b"})
	b.PassDays(31) // b is forgotten
	b.WantCode(core.OK, &RevokeToken{ID: "c"}, testbed.CreateToken("d", "reader"), testbed.RevokeFirst(1), &SetQuotas{Quotas: policy.Quotas{Leases: 5}})
	for range 2 {
		b.Restart(backup, Restoration{Policy: b.R.Policy().Snapshot()})
		wantTokens(b, "a -c d")
		if !b.R.Policy().FirstTokenRevoked([32]byte{1}) || b.R.Policy().Quotas().Leases != 5 {
			t.Fatalf("the policy is %+v", b.R.Policy().Snapshot())
		}
	}
	b.PassDays(31)
	wantTokens(b, "a d")
}

func TestANewClusterGetsTheTokensOfABackup(t *testing.T) {
	lost, b := testbed.NewTokenBench(t), testbed.NewTokenBench(t)
	lost.WantCode(core.OK, testbed.CreateToken("a", policy.AdminRole), testbed.CreateToken("b", "reader"), &RevokeToken{ID: "b"}, testbed.RevokeFirst(1))
	b.PassDays(1)
	b.WantCode(core.OK, testbed.CreateToken("own", policy.AdminRole), testbed.CreateToken("typo", "reader"), &RevokeToken{ID: "typo"})
	b.Restart(lost.Saved(), Restoration{Policy: b.R.Policy().Snapshot()})
	wantTokens(b, "a -b own -typo")
	if !b.R.Policy().FirstTokenRevoked([32]byte{1}) {
		t.Error("the first token came back")
	}
}

func TestALostTokenRecordIsNoticed(t *testing.T) {
	b := testbed.NewTokenBench(t)
	b.WantCode(core.OK, testbed.CreateToken("a", "reader"))
	d := b.Saved()
	delete(d.Records, string(rune(record.KindMeta))+"tokena")
	if _, err := d.Load(); !errors.Is(err, record.ErrInconsistent) {
		t.Errorf("got %v", err)
	}
}

func TestAnEvictionNamesItsToken(t *testing.T) {
	b := testbed.NewTokenBench(t)
	epoch := b.Grant("a")
	out := b.Entry(&Evict{NS: "ns", ID: "a", By: "op"}, &Evict{NS: "ns", ID: "a", By: "late"})
	forwarded, err := DecodeResults(AppendResults(nil, out.Results))
	if err != nil {
		t.Fatal(err)
	}
	loaded, err := b.Saved().Load()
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
	id := testbed.SomeID.Draw(t, "token")
	create := testbed.CreateToken(id, policy.AdminRole)
	create.Token.ExpiresAt = rapid.Int64Range(0, 100_000).Draw(t, "expires")
	return rapid.SampledFrom([]Command{
		create, &RevokeToken{ID: id}, testbed.RevokeFirst(id[0]), &Evict{NS: "a", ID: id, By: id},
		&SetRules{Level: core.NamespaceRules}, &LimitNamespaces{}, &LimitNamespaces{Max: 1},
		testbed.AddKey("a", id), testbed.AddKey("x:a", id), &RevokeTicketKey{NS: "a", ID: id},
		&SetRules{Level: core.RemovalRules}, &RecordRemoval{Server: id},
		&WriteIncidents{Records: []tables.Record{{Key: tables.Key{Table: 1, NS: "a", Name: id}, Value: id}}, Limit: 3, LimitPerNS: 2},
		&WriteIncidents{Records: []tables.Record{{Key: tables.Key{Table: 1, NS: "a", Name: id}}, {Key: tables.Key{Table: 2}, Value: id}}},
		&WriteJob{Write: WriteIncidents{Records: []tables.Record{{Key: tables.Key{Table: 3}, Value: id}}}, IfEpoch: new(uint64), Ping: Ping{NS: "a", ID: id, TTL: 1000}, Pings: true},
		&WriteJob{Ping: Ping{NS: "a", ID: id, TTL: 1000}, Pings: true, Leaves: true},
		&SetRules{Level: core.TokenRules}, &SetQuotas{}, &SetQuotas{Quotas: policy.Quotas{Leases: 2, MailBytes: 300}},
		&Txn{If: []Condition{{NS: "a", ID: id}}, Then: []Command{&Grant{NS: "a", ID: id, TTL: 1000, Draining: true}, &Grant{NS: "x:a", ID: id, TTL: 1000}}},
	}).Draw(t, "policy")
}

// Tokens and quotas, among all other commands, survive a kill at any moment.
func TestStateDBAndLogMakeTheSamePolicy(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		d, r := &testbed.Disk{Records: make(map[string][]byte)}, NewReplica("n1")
		for i := range rapid.Uint64Range(1, 40).Draw(t, "entries") {
			e, at := testbed.DrawEntry(t, r.Revision()), Position{Index: i + 1, Term: 1}
			e.Advance *= 20
			e.Commands = append(e.Commands, drawPolicyCommand(t))
			r.Apply(at, &e, 0)
			d.Log = append(d.Log, testbed.Logged{At: at, Data: e.Append(nil), Digest: r.Digest(), Services: testbed.Services(r)})
			if rapid.Bool().Draw(t, "flush") {
				d.Flush(r.State)
			}
			if loaded, err := d.Load(); err != nil || !reflect.DeepEqual(loaded.Policy().Snapshot(), r.Policy().Snapshot()) {
				t.Fatalf("another policy after entry %d: %v", at.Index, err)
			}
		}
	})
}

func TestServicesOfATokenNeedTheirLevelAndAreStored(t *testing.T) {
	b := testbed.NewBenchAt(t, &SetRules{Level: core.ServiceTokenRules - 1})
	create := &CreateToken{Token: policy.Token{ID: "a", Role: policy.AdminRole, Services: []string{"pay", "web-*"}}}
	if r, _ := b.ApplyOne(create); r.Code != core.RulesTooOld {
		t.Errorf("below the level: code %d", r.Code)
	}
	b.Entry(&SetRules{Level: core.ServiceTokenRules}, create)
	b.Reload()
	b.Check()
	if got, _ := b.R.Policy().Token("a"); len(got.Services) != 2 {
		t.Errorf("the token is loaded as %+v", got)
	}
	b.WantCode(core.NoOtherAdmin, testbed.RevokeFirst(1))
}

func TestRecipientsOfATokenNeedTheirLevelAndAreStored(t *testing.T) {
	for _, services := range [][]string{nil, {policy.NoService}, {"valves"}} {
		b := testbed.NewBenchAt(t, &SetRules{Level: core.DeviceTokenRules - 1})
		create := &CreateToken{Token: policy.Token{ID: "a", Services: services, SendTo: []string{"backend", "hub-*"}}}
		b.WantCode(core.RulesTooOld, create)

		decoded, err := DecodeCommands(AppendCommands(nil, []Command{create}))
		if err != nil {
			t.Fatal(err)
		}
		b.Entry(&SetRules{Level: core.DeviceTokenRules}, decoded[0])
		b.Reload()
		b.Check()

		got, _ := b.R.Policy().Token("a")
		if !reflect.DeepEqual(got.Services, services) || !reflect.DeepEqual(got.SendTo, create.Token.SendTo) {
			t.Errorf("got %+v, want %+v", got, create.Token)
		}
	}
}
