package registry_test

import (
	"fmt"
	"runtime"
	"strings"
	"testing"

	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/record"
)

func total(u *Usage) core.Footprint {
	sum := u.Leases.Plus(u.Mail, u.Tombstones, u.Incidents)
	for _, list := range u.Lists() {
		sum = sum.Plus(list.Footprint)
	}
	return sum
}

func liveHeap() uint64 {
	var stats runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&stats)
	return stats.HeapAlloc
}

// inBatches applies n commands.
func inBatches(b *testbed.Bench, n int, command func(i int) Command) {
	const batch = 20
	for from := 0; from < n; from += batch {
		var commands []Command
		for i := from; i < min(n, from+batch); i++ {
			commands = append(commands, command(i))
		}
		for _, r := range b.Entry(commands...).Results {
			if r.Code != core.OK {
				b.T.Fatalf("%T: got %v, want OK", commands[0], r.Code)
			}
		}
	}
}

func longID(kind string, i int) string { return fmt.Sprintf("%s-%030d", kind, i) }

func visitor(i, metaBytes int) *Grant {
	meta := []lease.Pair{{Key: "name", Value: longID("name", i)}, {Key: "picture", Value: strings.Repeat("p", metaBytes)}}
	return &Grant{NS: "ns", ID: longID("tab", i), TTL: 10_000, Spec: lease.Spec{Owner: longID("user", i), Service: "lobby", Meta: meta}}
}

func visit(b *testbed.Bench, visitors, metaBytes int) {
	inBatches(b, 2*visitors, func(i int) Command {
		if i%2 == 0 {
			return visitor(i, metaBytes)
		}
		return &Evict{NS: "ns", ID: longID("tab", i-1)}
	})
}

func sendToRoom(b *testbed.Bench, members, messages int) {
	inBatches(b, members, func(i int) Command { return visitor(i, 0) })
	inBatches(b, messages, func(i int) Command {
		return &Deliver{NS: "ns", Service: "lobby", Message: testbed.MessageID(i), TTL: 3_600_000, Body: mail.Body{Data: []byte("hello")}}
	})
}

func sendToMailboxes(b *testbed.Bench, mailboxes, messages int) {
	inBatches(b, messages, func(i int) Command {
		send := testbed.NewSend(i)
		send.ID = longID("box", i%mailboxes)
		return send
	})
}

func ackAll(b *testbed.Bench, kind string, mailboxes int) {
	inBatches(b, mailboxes, func(i int) Command { return &DeleteMail{NS: "ns", Mailbox: longID(kind, i)} })
}

// usageLoads fill a state with one kind of record each.
var usageLoads = map[string]func(b *testbed.Bench){
	"instances": func(b *testbed.Bench) {
		inBatches(b, 10_000, func(i int) Command {
			spec := lease.Spec{Service: fmt.Sprint("web", i%50), Address: "10.0.0.1", Tags: []string{"a", "b"}, Meta: []lease.Pair{{Key: "host", Value: longID("host", i)}}}
			return &Grant{NS: "ns", ID: longID("web", i), TTL: 10_000, Spec: spec}
		})
	},
	"people": func(b *testbed.Bench) { inBatches(b, 5000, func(i int) Command { return visitor(i, 100) }) },
	"memberships": func(b *testbed.Bench) {
		inBatches(b, 3000, func(i int) Command {
			device := visitor(i, 0)
			room := Grant{NS: "ns", ID: longID("room", i), Spec: lease.Spec{Owner: device.Spec.Owner, Service: fmt.Sprint("room", i/10)}}
			return &Join{Device: *device, Rooms: GrantBatch{[]Grant{room}}}
		})
	},
	"locks": func(b *testbed.Bench) {
		inBatches(b, 5000, func(i int) Command {
			return &Contend{Grant: Grant{NS: "ns", ID: longID("lock", i) + ":a", TTL: 10_000}, Limit: 1}
		})
	},
	"visits":       func(b *testbed.Bench) { visit(b, 5000, 100) },
	"large visits": func(b *testbed.Bench) { visit(b, 200, 17_000) },
	"messages":     func(b *testbed.Bench) { sendToMailboxes(b, 100, 30_000) },
	"mailboxes":    func(b *testbed.Bench) { sendToMailboxes(b, 5000, 5000) },
	"copies":       func(b *testbed.Bench) { sendToRoom(b, 100, 400) },
	"owners' mail": func(b *testbed.Bench) {
		inBatches(b, 100, func(i int) Command { return visitor(i, 0) })
		inBatches(b, 10_000, func(i int) Command {
			return &Deliver{NS: "ns", Owner: longID("user", i%100), Message: testbed.MessageID(i), TTL: 3_600_000, Body: mail.Body{Data: []byte("hello")}}
		})
	},
	"tombstones": func(b *testbed.Bench) {
		sendToMailboxes(b, 100, 30_000)
		ackAll(b, "box", 100)
	},
}

func TestUsageMatchesTheHeap(t *testing.T) {
	for name, fill := range usageLoads {
		t.Run(name, func(t *testing.T) {
			b := testbed.NewBenchAt(t, &SetRules{Level: core.LatestRules})
			before := liveHeap()
			fill(b)

			const pageOverhead = 20 // of a record in state.db
			var stored int
			b.R.Flush(func(_ record.Kind, key, value []byte) {
				if value != nil {
					stored += len(key) + len(value) + pageOverhead
				}
			})
			heap := liveHeap() - before
			usage := b.R.Usage()

			ofHeap := float64(total(&usage).Memory) / float64(heap)
			ofDisk := float64(total(&usage).Disk) / float64(stored)
			t.Logf("the estimate is %.2f of the heap (%d bytes), and %.2f of the records (%d bytes)", ofHeap, heap, ofDisk, stored)
			if ofHeap < 0.9 || ofHeap > 1.35 {
				t.Errorf("got an estimate of %.2f times the heap, want 0.9 to 1.35", ofHeap)
			}
			if ofDisk < 0.9 || ofDisk > 1.35 {
				t.Errorf("got an estimate of %.2f times the records, want 0.9 to 1.35", ofDisk)
			}
		})
	}
}

func TestUsageReturnsToZero(t *testing.T) {
	b := testbed.NewBenchAt(t, &SetRules{Level: core.LatestRules})
	sendToRoom(b, 10, 10)
	b.Entry(&Deliver{NS: "ns", Owner: longID("user", 1), Message: testbed.MessageID(99), TTL: 1000, Body: mail.Body{Data: []byte("hello")}})
	b.Entry(&Patch{NS: "ns", ID: longID("tab", 1), Epoch: b.R.Leases().EpochOf("ns", longID("tab", 1)), Meta: &[]lease.Pair{{Key: "a", Value: "b"}}})
	ackAll(b, "tab", 10)
	inBatches(b, 10, func(i int) Command { return &Evict{NS: "ns", ID: longID("tab", i)} })

	if u := b.R.Usage(); u.Leases != (core.Footprint{}) || u.Mail != (core.Footprint{}) {
		t.Errorf("got %+v of leases and %+v of mail, want none", u.Leases, u.Mail)
	}
}

func TestBudgetLimitsTrimInStepsAndSurviveALoad(t *testing.T) {
	const plainEnds = 0 // the list of the leases that are neither children nor pinged

	b := testbed.NewBenchAt(t, &SetRules{Level: core.LatestRules})
	visit(b, 3*history.ForgetFloor, 100)
	limits := Retention{History: history.Limits{EndBytes: 50_000}, LastSeen: 10}
	b.Entry(&Serve{Term: 1, ClusterID: "c", Retention: limits})

	entries := 1
	for ; b.R.NeedsEntry(b.Mono) && entries < 10; entries++ {
		b.Entry(&Check{})
	}
	u := b.R.Usage()
	if ends := u.Ends[plainEnds].Weight; entries != 3 || u.LastSeen.Count != 10 || ends > 50_000 || ends < 49_000 {
		t.Errorf("after %d entries: got %d last-seen records and %d bytes of end records, want 3 entries, 10 and 50,000", entries, u.LastSeen.Count, ends)
	}

	digest := b.R.Digest()
	b.Reload()
	if b.R.Retention() != limits || b.R.Digest() != digest || b.R.Usage() != u {
		t.Errorf("after a load: got %+v and %+v, want %+v and %+v with the same digest", b.R.Retention(), b.R.Usage(), limits, u)
	}
}

func TestBudgetLimitsNeedTheirLevel(t *testing.T) {
	b := testbed.NewBenchAt(t, &SetRules{Level: core.BudgetRules - 1})
	b.WantCode(core.RulesTooOld, &Serve{Term: 1, ClusterID: "c", Retention: Retention{LastSeen: 10}})
	b.WantCode(core.RulesTooOld, &Serve{Term: 1, ClusterID: "c", Retention: Retention{History: history.Limits{EndBytes: 10}}})
}

func TestOnlyAConsiderablyLargerLeaseCountsAsGrowth(t *testing.T) {
	b := testbed.NewBenchAt(t, &SetRules{Level: core.LatestRules})
	b.Entry(visitor(1, 1000))
	large := strings.Repeat("x", 1000)

	for name, tt := range map[string]struct {
		patch Patch
		want  bool
	}{
		"a drain":          {Patch{State: new(lease.Draining)}, false},
		"a small key":      {Patch{Merge: &lease.MetaMerge{Set: []lease.Pair{{Key: "typing", Value: "yes"}}}}, false},
		"another value":    {Patch{Merge: &lease.MetaMerge{Set: []lease.Pair{{Key: "picture", Value: large}}}}, false},
		"a key for a key":  {Patch{Merge: &lease.MetaMerge{Set: []lease.Pair{{Key: "photo", Value: large}}, Remove: []string{"picture"}}}, false},
		"a large key":      {Patch{Merge: &lease.MetaMerge{Set: []lease.Pair{{Key: "photo", Value: large}}}}, true},
		"twice the meta":   {Patch{Meta: &[]lease.Pair{{Key: "a", Value: large}, {Key: "b", Value: large}}}, true},
		"a long tag added": {Patch{Tags: &[]string{large}}, true},
	} {
		tt.patch.NS = "ns"
		tt.patch.ID = longID("tab", 1)
		if got := b.R.Enlarges(&tt.patch); got != tt.want {
			t.Errorf("%s: got %t, want %t", name, got, tt.want)
		}
	}
}
