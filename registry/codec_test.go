package registry_test

import (
	"errors"
	"fmt"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/policy"
	"github.com/rollcall/rollcall/registry/record"
)

func TestEntryRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		e := testbed.DrawEntry(t, 9)
		if rapid.Bool().Draw(t, "check") {
			e.Commands = append(e.Commands, &Check{})
		}
		normalize(e.Commands)
		got, err := DecodeEntry(e.Append(nil))
		if err != nil {
			t.Fatal(err)
		}
		normalize(got.Commands)
		if !reflect.DeepEqual(got, e) {
			t.Fatalf("got %+v, want %+v", got, e)
		}
		commands, err := DecodeCommands(AppendCommands(nil, e.Commands))
		normalize(commands)
		if err != nil || !reflect.DeepEqual(commands, e.Commands) {
			t.Fatalf("got %+v, %v, want %+v", commands, err, e.Commands)
		}
	})
}

// normalize makes empty and nil beats, tags and pairs the same.
func normalize(commands []Command) {
	for _, c := range commands {
		switch c := c.(type) {
		case *Renew:
			c.Beats = testbed.NilIfEmpty(c.Beats)
		case *Patch:
			if c.Tags != nil {
				c.Tags = new(testbed.NilIfEmpty(*c.Tags))
			}
			if c.Meta != nil {
				c.Meta = new(testbed.NilIfEmpty(*c.Meta))
			}
		}
	}
}

func TestResultsRoundTrip(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var want []Result
		for range rapid.IntRange(0, 3).Draw(t, "results") {
			want = append(want, drawResult(t))
		}
		got, err := DecodeResults(AppendResults(nil, want))
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("got %+v, %v, want %+v", got, err, want)
		}
	})
}

func drawResult(t *rapid.T) Result {
	number := rapid.Uint64()
	r := Result{
		Code: core.Code(rapid.Byte().Draw(t, "code")), Revision: number.Draw(t, "revision"), Created: rapid.Bool().Draw(t, "created"),
		ReplacedEpoch: number.Draw(t, "replaced"), CurrentEpoch: number.Draw(t, "epoch"), CurrentSeq: number.Draw(t, "seq"),
		RemainingMS: rapid.Int64().Draw(t, "remaining"), Affected: rapid.IntRange(0, 1<<31).Draw(t, "expired"),
	}
	if rapid.Bool().Draw(t, "with a lease") {
		l := rapid.Make[lease.Lease]().Draw(t, "lease")
		l.Slot, l.Spec.Tags, l.Spec.Meta = 0, testbed.NilIfEmpty(l.Spec.Tags), testbed.NilIfEmpty(l.Spec.Meta)
		if !l.Spec.IsChild() {
			l.Spec.Parent = lease.Parent{}
		}
		if !l.Spec.OnClose.Leaves {
			l.Spec.OnClose = lease.OnClose{}
		}
		if !l.Spec.Check.Critical {
			l.Spec.Check = lease.CheckResult{}
		}
		r.Lease = &l
	}
	if rapid.Bool().Draw(t, "with an end record") {
		r.EndRecord = new(rapid.Make[lease.EndRecord]().Draw(t, "end record"))
		r.EndRecord.Cause %= lease.CauseReplaced + 1
		r.EndRecord.Details, r.EndRecord.Port = "", 0
		if !r.EndRecord.Failed {
			r.EndRecord.Reason = ""
		}
		if r.Lease != nil {
			r.EndRecord.SetSpec(&r.Lease.Spec)
		}
	}
	r.Beats = testbed.NilIfEmpty(rapid.SliceOfN(rapid.Make[BeatResult](), 0, 5).Draw(t, "beats"))
	return r
}

func TestDecodeRefuses(t *testing.T) {
	good := (&Entry{Proposer: "n1", Commands: []Command{&Leave{NS: "ns", ID: "a", Epoch: 1}}}).Append(nil)
	huge := append([]byte{EntryVersion, 0, 0, 0}, 0xff, 0xff, 0xff, 0xff, 0x0f)
	for name, data := range map[string][]byte{
		"nothing":           nil,
		"another version":   append([]byte{9}, good[1:]...),
		"a byte too few":    good[:len(good)-1],
		"a byte too many":   append(good[:len(good):len(good)], 0),
		"more than is":      huge,
		"an unknown kind":   {EntryVersion, 0, 0, 0, 1, 0, 0, 0, 1, 99},
		"half a beat":       {EntryVersion, 0, 0, 0, 1, 0, 0, 0, 3, byte(KindRenew), 0, 7},
		"an unknown flag":   {EntryVersion, 0, 0, 0, 1, 0, 0, 0, 5, byte(KindPatch), 0, 0, 0, 0x80},
		"a command too big": {EntryVersion, 0, 0, 0, 1, 0xff, 0xff, 0xff, 0xff, byte(KindCheck)},
	} {
		if _, err := DecodeEntry(data); !errors.Is(err, record.ErrMalformed) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func FuzzDecodeEntry(f *testing.F) {
	f.Add((&Entry{Wall: 1, Proposer: "n1", Commands: []Command{
		&Grant{NS: "a", ID: "x", TTL: 500, Key: "k", Spec: lease.Spec{Tags: []string{"t"}, Meta: []lease.Pair{{Key: "k", Value: "v"}}}},
		&Renew{Beats: Beats{}.Append(1, 1)}, &RenewNamed{"a", "x", 1, 2}, &Patch{NS: "a", ID: "x", Epoch: 1, Port: new(uint16(1))},
		testbed.NewSend(1), &Nack{NS: "ns", ID: "m", Messages: testbed.MessageIDs(1)}, &Ack{NS: "ns", ID: "m", UpTo: 1}, &Requeue{"ns", "m", testbed.MessageID(1)},
		&Leave{NS: "a", ID: "x", Epoch: 1}, &Evict{NS: "a", ID: "x"}, &Expire{Term: 1, Expirations: []expiry.Expiration{{Epoch: 1, Seq: 1, AgeMS: 1, OverdueMS: 1}}}, &Serve{Term: 1, ClusterID: "c"}, &Check{},
		&Hold{Term: 1, NS: "a", Service: "web", Reason: "1 of 1", MaxMS: 1, RestMS: 1, Expirations: []expiry.Expiration{{Epoch: 1, Seq: 1, AgeMS: 1, OverdueMS: 1}}}, &Release{"a", "web"},
		&SetRules{Level: core.TokenRules}, testbed.CreateToken("t", policy.AdminRole), testbed.RevokeFirst(1), &SetQuotas{policy.Quotas{Leases: 1, MailBytes: 1}}, &Evict{NS: "a", ID: "x", By: "t"},
	}}).Append(nil))
	f.Add((&Entry{Commands: testbed.FailingCommands()}).Append(nil))
	f.Fuzz(func(t *testing.T, data []byte) {
		e, err := DecodeEntry(data)
		if err != nil {
			return
		}
		again, err := DecodeEntry(e.Append(nil))
		if err != nil || !reflect.DeepEqual(again, e) {
			t.Fatalf("%+v becomes %+v, %v", e, again, err)
		}
		// Every decoded entry can be applied, and has the same outcome on two replicas.
		a, b := NewReplica("n1"), NewReplica("n1")
		for i := range uint64(2) {
			at := Position{Index: i + 1, Term: 1}
			if x, y := a.Apply(at, &e, 0), b.Apply(at, &again, 0); !reflect.DeepEqual(x, y) {
				t.Fatalf("outcomes %+v and %+v", x, y)
			}
		}
		if err := testbed.Audit(a); err != nil || a.Digest() != b.Digest() {
			t.Fatalf("%v, digests %x and %x", err, a.Digest(), b.Digest())
		}
	})
}

func FuzzDecodeResults(f *testing.F) {
	f.Add(AppendResults(nil, []Result{{Code: core.Ended, Lease: &lease.Lease{ID: "x"}, EndRecord: &lease.EndRecord{ID: "x"}, Beats: make([]BeatResult, 2)}}))
	f.Fuzz(func(t *testing.T, data []byte) {
		results, err := DecodeResults(data)
		if err != nil {
			return
		}
		again, err := DecodeResults(AppendResults(nil, results))
		if err != nil || !reflect.DeepEqual(again, results) {
			t.Fatalf("%+v becomes %+v, %v", results, again, err)
		}
	})
}

// FuzzLoad loads arbitrary records, one of each kind, and arbitrary packed renewals.
// Either the load fails, or the state can be used.
func FuzzLoad(f *testing.F) {
	s := NewReplica("n1")
	s.Apply(Position{1, 1}, &Entry{Proposer: "n1", Commands: []Command{&Serve{Term: 1, Retention: Retention{History: history.Limits{EventMax: 1}}}, &Grant{NS: "a", ID: "x", TTL: 500, Key: "k"}, &Evict{NS: "a", ID: "x"}, testbed.TypicalGrant(1, 500)}}, 0)
	s.Apply(Position{2, 1}, &Entry{Commands: []Command{&Renew{Beats: Beats{}.Append(3, 2)}}}, 0)
	var args [][]byte
	s.Flush(func(_ record.Kind, key, value []byte) { args = append(args, key, value) })
	f.Add(args[9], args[6], args[7], args[0], args[1], args[2], args[3], args[4], args[5], s.Renewals())
	if r := NewReplica("n1"); r.Load(record.KindLease, args[0], args[1]) != nil || r.Load(record.KindEvent, args[4], args[5]) != nil ||
		r.Load(record.KindMeta, args[8], args[9]) != nil || r.Loaded() != nil {
		f.Fatal("the seed does not load")
	}
	f.Fuzz(func(t *testing.T, meta, name, service, epoch, lease, ended, endRecord, revision, event, renewals []byte) {
		r := NewReplica("n1")
		errs := []error{
			r.Load(record.KindLease, epoch, lease), r.Load(record.KindMeta, []byte(MetaKey), meta), r.Load(record.KindMeta, name, service),
			r.Load(record.KindEndRecord, ended, endRecord), r.Load(record.KindEvent, revision, event), r.LoadRenewals(renewals),
		}
		if errors.Join(errs...) != nil || r.Loaded() != nil {
			return
		}
		if err := testbed.Audit(r); err != nil {
			t.Fatal(err)
		}
		r.Apply(Position{r.Index() + 1, 1}, &Entry{Commands: []Command{testbed.TypicalGrant(1, 500), &Evict{NS: "default", ID: testbed.TypicalGrant(1, 1).ID}}}, 0)
	})
}

// TestBeatResultsInRuns: runs of equal results are decoded as they were encoded.
func TestBeatResultsInRuns(t *testing.T) {
	kinds := []BeatResult{
		{TTL: 10_000, RemainingMS: 10_000},
		{TTL: 10_000, RemainingMS: 10_000, Pending: 1},
		{Code: core.Superseded, Current: 7},
	}
	rapid.Check(t, func(t *rapid.T) {
		var results []Result
		for range rapid.IntRange(1, 3).Draw(t, "commands") {
			results = append(results, Result{Beats: rapid.SliceOf(rapid.SampledFrom(kinds)).Draw(t, "beats")})
		}
		got, err := DecodeResults(AppendResults(nil, results))
		if err != nil || len(got) != len(results) {
			t.Fatalf("%d results, %v, want %d", len(got), err, len(results))
		}
		for i := range got {
			if !slices.Equal(got[i].Beats, results[i].Beats) {
				t.Fatalf("result %d is %v, want %v", i, got[i].Beats, results[i].Beats)
			}
		}
	})
}

// TestFewBytesForManyBeats: the results of a usual batch take few bytes. A count that
// exceeds any frame is refused before memory is allocated for it.
func TestFewBytesForManyBeats(t *testing.T) {
	usual := make([]BeatResult, 8000)
	FillBeats(usual, BeatResult{TTL: 10_000, RemainingMS: 10_000})
	if n := len(AppendResults(nil, []Result{{Beats: usual}})); n > 40 {
		t.Errorf("the response to 8,000 beats has %d bytes", n)
	}
	half := make([]BeatResult, MaxBeatResults/2+1)
	two := AppendResults(nil, []Result{{Beats: half}, {Beats: half}})
	if _, err := DecodeResults(two); !errors.Is(err, record.ErrMalformed) {
		t.Errorf("%d beats in %d bytes: %v", 2*len(half), len(two), err)
	}
}

// TestRunsMustFit: an empty run, and one that exceeds the count, are refused.
func TestRunsMustFit(t *testing.T) {
	one := AppendResults(nil, []Result{{Beats: make([]BeatResult, 1)}})
	run := len(one) - 6 // a run's length stands before the five fields of its result
	for _, length := range []byte{0, 2} {
		bad := slices.Clone(one)
		bad[run] = length
		if _, err := DecodeResults(bad); !errors.Is(err, record.ErrMalformed) {
			t.Errorf("a run of %d where one beat was promised: %v", length, err)
		}
	}
}

// TestReplayedKeepsRenewals: DecodeReplayed returns the same as DecodeEntry, except for
// commands that have no effect in a replay.
func TestReplayedKeepsRenewals(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		e := testbed.DrawEntry(t, 9)
		data := e.Append(nil)
		want, err := DecodeEntry(data)
		if err != nil {
			t.Fatal(err)
		}
		for i, c := range want.Commands {
			switch c.(type) {
			case *Renew, *RenewNamed, *SetRules:
			default:
				want.Commands[i] = nil
			}
		}
		got, err := DecodeReplayed(data)
		if err != nil || !reflect.DeepEqual(got, want) {
			t.Fatalf("got %+v, %v, want %+v", got, err, want)
		}
		if cut := data[:len(data)-1]; len(want.Commands) > 0 {
			if _, err := DecodeReplayed(cut); err == nil {
				t.Fatal("an entry that was cut short is read")
			}
		}
	})
}

// commonCommands returns commands of the most frequent kinds.
func commonCommands() map[string]Command {
	commands := map[string]Command{
		"grant": testbed.TypicalGrant(1, 10_000),
		"send":  &Send{NS: "default", ID: "web-000001", Message: testbed.MessageID(1), TTL: 3_600_000, Body: mail.Body{From: "billing", Data: make([]byte, 200)}},
		"ack":   &Ack{NS: "default", ID: "web-000001", Messages: []mail.MessageID{testbed.MessageID(1)}},
	}
	for _, n := range []int{1, 16, 1000, 8000} {
		commands[fmt.Sprintf("beats=%d", n)] = &Renew{Beats: make(Beats, n*BeatSize)}
	}
	expire := &Expire{Term: 1}
	for i := range 1000 {
		expire.Expirations = append(expire.Expirations, expiry.Expiration{Epoch: 1_000_000 + uint64(i), Seq: 100, AgeMS: 10_100, OverdueMS: 100})
	}
	commands["expire=1000"] = expire
	return commands
}

var travellingNames = []string{"beats=1", "beats=16", "beats=1000", "beats=8000", "grant", "expire=1000", "send", "ack"}

// BenchmarkEncodeEntry encodes an entry of one command into existing memory.
func BenchmarkEncodeEntry(b *testing.B) {
	commands := commonCommands()
	for _, name := range travellingNames {
		b.Run("command="+name, func(b *testing.B) {
			e := Entry{Wall: 1_700_000_000_000, Proposer: "n1", Commands: []Command{commands[name]}}
			data := e.Append(nil)
			b.SetBytes(int64(len(data)))
			b.ReportAllocs()
			for b.Loop() {
				data = e.Append(data[:0])
			}
		})
	}
}

// BenchmarkDecodeEntry decodes an entry of one command.
func BenchmarkDecodeEntry(b *testing.B) {
	commands := commonCommands()
	for _, name := range travellingNames {
		b.Run("command="+name, func(b *testing.B) {
			e := Entry{Wall: 1_700_000_000_000, Proposer: "n1", Commands: []Command{commands[name]}}
			data := e.Append(nil)
			b.SetBytes(int64(len(data)))
			b.ReportAllocs()
			for b.Loop() {
				if _, err := DecodeEntry(data); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkResults encodes and decodes the results of an entry, as for a follower.
func BenchmarkResults(b *testing.B) {
	for _, n := range []int{1, 16, 1000, 8000} {
		beats := make([]BeatResult, n)
		for i := range beats {
			beats[i] = BeatResult{TTL: 10_000, RemainingMS: 10_000}
		}
		results := []Result{{Revision: 1_000_000, Beats: beats}}
		data := AppendResults(nil, results)
		b.Run(fmt.Sprintf("way=encode/beats=%d", n), func(b *testing.B) {
			b.SetBytes(int64(len(data)))
			b.ReportAllocs()
			for b.Loop() {
				data = AppendResults(data[:0], results)
			}
		})
		b.Run(fmt.Sprintf("way=decode/beats=%d", n), func(b *testing.B) {
			b.SetBytes(int64(len(data)))
			b.ReportAllocs()
			for b.Loop() {
				if _, err := DecodeResults(data); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}
