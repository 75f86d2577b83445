package registry

import (
	"encoding/binary"
	"fmt"
	"slices"
	"testing"
	"time"

	"pgregory.net/rapid"

	"github.com/rollcall/rollcall/internal/protocol/hostname"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/lock"
	"github.com/rollcall/rollcall/registry/mail"
)

// Constants of package mail. They are part of the rules, so the tests pin their values.
const (
	messageOverhead = 128
	mailboxOverhead = 384
	tombstoneShare  = 8
	mailSteps       = 1000
	copySteps       = 5000
	deliverSteps    = 25_000
	scanSteps       = 100_000
	gapsPerIdle     = 10
	serviceMailbox  = "/service/"
	ownerMailbox    = "/owner/"
)

// Constants of package expiry, which the tests pin too.
const (
	maxCommitTime = 10 * time.Second
	stallsKept    = 1024
	delayTicks    = 10
	repeatMS      = 500
	maxAheadMS    = 15_000
	tickWork      = 30_000
	expiryShare   = 200
	waryFor       = 10 * time.Second
)

type serviceName struct{ ns, service string }

func newBodyKey(number, offset uint64) mail.BodyKey {
	return mail.BodyKey(binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, number), offset))
}

// bench drives one replica through the codec, as a log would.
type bench struct {
	t    testing.TB
	r    *Replica
	node string
	at   Position
	wall int64
	mono time.Duration
}

func newBench(t testing.TB) *bench {
	t.Helper()
	b := &bench{t: t, r: NewReplica("n1"), node: "n1", at: Position{Term: 1}, wall: 1_000_000}
	return b
}

// entry applies commands as one entry, one second of wall time later.
func (b *bench) entry(commands ...Command) Outcome {
	b.t.Helper()
	b.at.Index++
	b.wall += 1000
	e := Entry{Wall: b.wall, Advance: 1000, Proposer: b.node, Commands: commands}
	decoded, err := DecodeEntry(e.Append(nil))
	if err != nil {
		b.t.Fatalf("decode: %v", err)
	}
	return b.r.Apply(b.at, &decoded, b.mono)
}

// applyOne applies one command and returns its result and its event, if any.
func (b *bench) applyOne(c Command) (Result, *history.Event) {
	b.t.Helper()
	out := b.entry(c)
	switch len(out.Events) {
	case 0:
		return out.Results[0], nil
	case 1:
		return out.Results[0], &out.Events[0]
	}
	b.t.Fatalf("%d events of one command", len(out.Events))
	return Result{}, nil
}

// grant registers an id with defaults and returns its epoch.
func (b *bench) grant(id string) uint64 {
	b.t.Helper()
	r, _ := b.applyOne(&Grant{NS: "ns", ID: id, TTL: 10_000})
	if r.Code != core.OK {
		b.t.Fatalf("grant %s: code %d", id, r.Code)
	}
	return r.Lease.Epoch
}

// beat renews one epoch.
func (b *bench) beat(epoch, seq uint64) BeatResult {
	b.t.Helper()
	r, ev := b.applyOne(&Renew{Beats: Beats{}.Append(epoch, seq)})
	if ev != nil {
		b.t.Fatalf("a renewal made an event")
	}
	return r.Beats[0]
}

// check compares the incremental digest with one that is computed from the whole state.
func (b *bench) check() {
	b.t.Helper()
	if err := audit(b.r.State); err != nil {
		b.t.Fatal(err)
	}
}

// audit checks the invariants of a state.
func audit(s *State) error {
	sum, err := lease.Audit(&s.leases)
	if err != nil {
		return err
	}
	ofLocks, err := lock.Audit(s.locks)
	if err != nil {
		return err
	}
	if sum += ofLocks + s.recount(); sum != s.core.Sum {
		return fmt.Errorf("digest sum is %x, a recount gives %x", s.core.Sum, sum)
	}
	if err := auditEvents(&s.events); err != nil {
		return err
	}
	if err := auditTotals(s); err != nil {
		return err
	}
	if err := auditOwnerLists(s); err != nil {
		return err
	}
	mail.MoveAll(s.mail) // so that every test of mail also tests the moves
	return mail.Audit(s.mail)
}

// auditEvents checks that the event log finds its events.
func auditEvents(g *history.eventLog) error {
	last := make(map[core.Identity]int)
	weight := uint64(0)
	for i := range g.count {
		h := g.at(i).record.head()
		who := core.Identity{NS: h.ns, ID: h.id}
		want := -1
		if before, ok := last[who]; ok {
			want = before
		}
		if got := g.previous(i); got != want {
			return fmt.Errorf("event %d of %v: the one before it is %d, want %d", i, who, got, want)
		}
		last[who] = i
		weight += g.at(i).record.weight()
	}
	flaps := 0
	for who, want := range last {
		flaps += g.at(want).penalty.flapCount()
		if got := g.newestOf(g.hash(who.NS, who.ID), who.NS, who.ID); got != want {
			return fmt.Errorf("the last event of %v is %d, want %d", who, got, want)
		}
	}
	cells := g.newest.Len()
	if flaps != g.flaps {
		return fmt.Errorf("%d ids flap, counted %d", flaps, g.flaps)
	}
	if weight != g.bytes || cells != len(last) {
		return fmt.Errorf("events weigh %d, counted %d; %d ids, %d known", weight, g.bytes, len(last), cells)
	}
	return nil
}

// holdsOf returns the holds by scope.
func holdsOf(s *State) map[serviceName]*lease.Hold {
	byScope := make(map[serviceName]*lease.Hold)
	for _, h := range lease.AllHolds(&s.leases) {
		byScope[serviceName{h.NS, h.Service}] = h
	}
	return byScope
}

var consulMarker = lease.ConsulMarker

// recount computes the digest's sum from the whole state, except for the leases and locks.
func (s *State) recount() (sum uint64) {
	for _, list := range s.certificates.lists {
		for c := list.oldest; c != nil; c = c.next {
			sum += c.digest()
		}
	}
	sum += s.presence.Digest()
	for i := range s.events.count {
		e := s.events.at(i)
		sum += history.digestEvent(e.revision, e.record)
	}
	for _, t := range s.topics {
		sum += t.Digest()
	}
	return sum
}

var (
	someNS      = rapid.SampledFrom([]string{"a", "b"})
	someID      = rapid.SampledFrom([]string{"x", "y", "z", "zz"})
	someService = rapid.SampledFrom([]string{"", "web", "db"})
	someKey     = rapid.SampledFrom([]string{"", "", "k1", "k2"})
	someTags    = rapid.SliceOfNDistinct(rapid.SampledFrom([]string{"t1", "t2", "t3"}), 0, 3, rapid.ID[string])
	someSpec    = rapid.Custom(drawSpec)
)

func drawSpec(t *rapid.T) lease.Spec {
	return lease.Spec{
		Service: someService.Draw(t, "service"),
		Address: rapid.SampledFrom([]string{"", "10.0.0.1"}).Draw(t, "address"),
		Port:    rapid.Uint16Max(3).Draw(t, "port"),
		Tags:    nilIfEmpty(someTags.Draw(t, "tags")),
		Meta:    drawMeta(t),
	}
}

func drawMeta(t *rapid.T) []lease.Pair {
	var meta []lease.Pair
	for _, k := range []string{"rack", hostname.MetaKey, "zone"} {
		if v := rapid.SampledFrom([]string{"", "1", "2"}).Draw(t, k); v != "" {
			meta = append(meta, lease.Pair{Key: k, Value: v})
		}
	}
	return meta
}

// nilIfEmpty makes an empty slice nil, as the codec does.
func nilIfEmpty[T any](l []T) []T {
	if len(l) == 0 {
		return nil
	}
	return l
}

// drawEpoch mostly draws one that was given, sometimes one that was not.
func drawEpoch(t *rapid.T, revision uint64) uint64 {
	return rapid.Uint64Range(0, revision+1).Draw(t, "epoch")
}

func drawSeq(t *rapid.T) uint64 {
	return rapid.OneOf(rapid.Uint64Range(0, 6), rapid.Uint64Range(MaxJump-2, MaxJump+8)).Draw(t, "seq")
}

func drawCommand(t *rapid.T, revision uint64) Command {
	ns, id := someNS.Draw(t, "ns"), someID.Draw(t, "id")
	switch rapid.IntRange(0, 15).Draw(t, "command") {
	case 0, 1, 2, 3:
		g := Grant{
			NS: ns, ID: id, Spec: someSpec.Draw(t, "spec"), TTL: rapid.Uint32Range(500, 3000).Draw(t, "ttl"),
			IfAbsent: rapid.Bool().Draw(t, "if absent"), Key: someKey.Draw(t, "key"),
		}
		if rapid.IntRange(0, 2).Draw(t, "contends") == 0 { // the ids have no colon, so they share the lock ""
			return &Contend{Grant: g, Limit: rapid.Uint32Range(1, 3).Draw(t, "limit"), Try: rapid.Bool().Draw(t, "try")}
		}
		return &g
	case 4, 5, 6:
		var beats Beats
		for range rapid.IntRange(0, 4).Draw(t, "beats") {
			beats = beats.Append(drawEpoch(t, revision), drawSeq(t))
		}
		return &Renew{NS: rapid.SampledFrom([]string{"", "a"}).Draw(t, "only"), Beats: beats}
	case 7:
		return &RenewNamed{ns, id, drawEpoch(t, revision), drawSeq(t)}
	case 8:
		return drawPatch(t, ns, id, revision)
	case 9:
		return &Leave{NS: ns, ID: id, Epoch: drawEpoch(t, revision)}
	case 10:
		return &Evict{NS: ns, ID: id}
	case 11:
		return drawExpire(t, revision)
	case 12, 13:
		return drawHold(t, revision)
	case 14:
		return &Release{NS: ns, Service: someService.Draw(t, "released service")}
	}
	return &Serve{
		Term: rapid.Uint64Range(1, 2).Draw(t, "term"), ClusterID: rapid.SampledFrom([]string{"c", "c", "d"}).Draw(t, "cluster"),
		Retention: drawRetention(t),
	}
}

func drawRetention(t *rapid.T) Retention {
	r := drawEventRetention(t)
	r.History.EndMS = rapid.SampledFrom([]uint64{0, 20_000, 5000}).Draw(t, "age")
	r.History.EndMax = rapid.Uint32Range(0, 6).Draw(t, "number")
	r.Mail = drawMailLimits(t)
	return r
}

func drawEventRetention(t *rapid.T) Retention {
	return Retention{
		History: history.Limits{
			EventMS:    rapid.SampledFrom([]uint64{0, 0, 20_000, 5000}).Draw(t, "age of events"),
			EventMax:   rapid.Uint32Range(0, 6).Draw(t, "number of events"),
			EventBytes: rapid.SampledFrom([]uint64{0, 0, 1000, 300}).Draw(t, "bytes of events"),
		},
	}
}

func drawPatch(t *rapid.T, ns, id string, revision uint64) Command {
	c := &Patch{NS: ns, ID: id, Epoch: drawEpoch(t, revision)}
	spec := someSpec.Draw(t, "spec")
	if rapid.Bool().Draw(t, "names state") {
		c.State = new(rapid.SampledFrom([]lease.State{lease.Alive, lease.Draining}).Draw(t, "state"))
	}
	if rapid.Bool().Draw(t, "names address") {
		c.Address = &spec.Address
	}
	if rapid.Bool().Draw(t, "names port") {
		c.Port = &spec.Port
	}
	if rapid.Bool().Draw(t, "names tags") {
		c.Tags = &spec.Tags
	}
	if rapid.Bool().Draw(t, "names meta") {
		c.Meta = &spec.Meta
	}
	return c
}

func drawExpire(t *rapid.T, revision uint64) Command {
	return &Expire{Term: rapid.Uint64Range(1, 2).Draw(t, "term"), StallMS: 7, Expirations: drawExpirations(t, revision)}
}

func drawExpirations(t *rapid.T, revision uint64) (burials []expiry.Expiration) {
	for range rapid.IntRange(0, 3).Draw(t, "burials") {
		burials = append(burials, expiry.Expiration{Epoch: drawEpoch(t, revision), Seq: rapid.Uint64Range(0, 3).Draw(t, "seq"), AgeMS: 1100, OverdueMS: 100})
	}
	return burials
}

func drawHold(t *rapid.T, revision uint64) Command {
	return &Hold{
		Term: rapid.SampledFrom([]uint64{1, 1, 1, 2}).Draw(t, "term"), NS: someNS.Draw(t, "held ns"), Service: someService.Draw(t, "held service"),
		Reason: rapid.SampledFrom([]string{"", "2 of 3"}).Draw(t, "reason"), MaxMS: rapid.Uint64Range(0, 5000).Draw(t, "max"),
		RestMS: rapid.Uint64Range(0, 5000).Draw(t, "rest"), Expirations: drawExpirations(t, revision),
	}
}

func drawEntry(t *rapid.T, revision uint64) Entry {
	e := Entry{Wall: rapid.Int64Range(-5, 100_000).Draw(t, "wall"), Advance: rapid.Uint32Range(0, 3000).Draw(t, "advance"), Proposer: "n1"}
	if rapid.IntRange(0, 5).Draw(t, "rules change") == 0 {
		e.Commands = append(e.Commands, &SetRules{
			Level:         core.LatestRules - rapid.Uint32Range(0, core.LatestRules).Draw(t, "rules behind"), // rapid prefers small numbers
			FirstRevision: rapid.SampledFrom([]uint64{0, 0, 20}).Draw(t, "first revision"),
		})
	}
	if rapid.IntRange(0, 15).Draw(t, "skips") == 15 {
		e.Commands = append(e.Commands, &SkipRevisions{})
	}
	for range rapid.IntRange(0, 3).Draw(t, "commands") {
		if rapid.IntRange(0, 7).Draw(t, "delivers") == 7 {
			e.Commands = append(e.Commands, drawDeliver(t))
		}
		if rapid.IntRange(0, 7).Draw(t, "cancels") == 7 {
			e.Commands = append(e.Commands, &DeleteMail{NS: "a", Owner: someRecipient.Draw(t, "owner"), Message: new(drawMessageID(t))})
		}
		if rapid.IntRange(0, 7).Draw(t, "forgets") == 7 {
			e.Commands = append(e.Commands, &ForgetOwner{NS: "a", Owner: someRecipient.Draw(t, "owner"), Mailbox: someID.Draw(t, "id")})
		}
		if rapid.IntRange(0, 3).Draw(t, "pings") == 3 {
			e.Commands = append(e.Commands, drawPing(t))
		}
		if rapid.IntRange(0, 3).Draw(t, "fails") == 3 {
			e.Commands = append(e.Commands, drawFailures(t, revision)...)
		}
		if rapid.IntRange(0, 3).Draw(t, "drains") == 3 {
			e.Commands = append(e.Commands, &Grant{
				NS: someNS.Draw(t, "ns"), ID: someID.Draw(t, "id"), TTL: 1000, Draining: rapid.Bool().Draw(t, "draining"), Continues: drawEpoch(t, revision),
			})
		}
		if rapid.Bool().Draw(t, "of mail") {
			e.Commands = append(e.Commands, drawMailCommand(t, rapid.SampledFrom([]uint64{0, 0, revision}).Draw(t, "mail epoch")))
			continue
		}
		e.Commands = append(e.Commands, drawCommand(t, revision))
	}
	return e
}

func drawMessageID(t *rapid.T) mail.MessageID {
	return messageID(rapid.IntRange(1, 5).Draw(t, "message"))
}

func drawMessageIDs(t *rapid.T) []mail.MessageID {
	return nilIfEmpty(rapid.SliceOfN(rapid.Custom(drawMessageID), 0, 4).Draw(t, "messages"))
}

func drawMailCommand(t *rapid.T, epoch uint64) Command {
	ns, id := rapid.SampledFrom([]string{"a", "a", "a", "b"}).Draw(t, "ns"), rapid.SampledFrom([]string{"x", "x", "x", "y"}).Draw(t, "id")
	switch rapid.IntRange(0, 13).Draw(t, "mail") {
	case 13:
		return &Discard{NS: ns, ID: id, Messages: drawMessageIDs(t)}
	case 12:
		return drawSenderCommand(t, ns, id)
	case 10, 11:
		c := &Redeliver{NS: ns, ID: id}
		for offset := range rapid.Uint64Range(0, 6).Draw(t, "delivered") {
			c.Deliveries = append(c.Deliveries, mail.Delivery{Offset: offset + 1, Attempts: rapid.Uint32Range(1, 2).Draw(t, "attempts")})
		}
		return c
	case 0, 1, 2, 3:
		return &Send{
			Strict: drawStrict(t),
			NS:     ns, ID: id, Message: drawMessageID(t), TTL: rapid.SampledFrom([]uint64{0, 3000, 60_000, 60_000}).Draw(t, "ttl"),
			Body: mail.Body{From: "f", Data: slices.Repeat([]byte{'x'}, rapid.IntRange(0, 9).Draw(t, "size"))}, Sender: someSender.Draw(t, "sender"),
		}
	case 4, 5:
		return &Ack{NS: ns, ID: id, Epoch: epoch, UpTo: rapid.SampledFrom([]uint64{0, 0, 1, 2, 3, 6}).Draw(t, "up to"), Messages: drawMessageIDs(t)}
	case 6, 7, 8:
		return &Nack{
			NS: ns, ID: id, Epoch: epoch, Messages: drawMessageIDs(t), Attempt: rapid.SampledFrom([]uint32{0, 0, 0, 1, 2}).Draw(t, "attempt"),
			Reason: rapid.SampledFrom([]string{"", "busy"}).Draw(t, "reason"),
			GiveUp: rapid.IntRange(0, 7).Draw(t, "give up") == 7, Unordered: rapid.IntRange(0, 7).Draw(t, "unordered") == 7,
		}
	}
	return &Requeue{ns, id, drawMessageID(t)}
}

// drawMailLimits draws limits that are low enough to take effect.
func drawMailLimits(t *rapid.T) mail.Limits {
	few := rapid.Uint32Range(1, 4)
	return mail.Limits{
		Messages: few.Draw(t, "waiting"), Bytes: rapid.SampledFrom([]uint64{0, 20}).Draw(t, "bytes"),
		TotalBytes: rapid.SampledFrom([]uint64{0, 8 * messageOverhead}).Draw(t, "total"), MaxAttempts: rapid.Uint32Range(0, 4).Draw(t, "attempts"),
		Tombstones: few.Draw(t, "tombstones"), TombstoneMS: rapid.SampledFrom([]uint64{0, 1000}).Draw(t, "tombstone age"),
		Dead: few.Draw(t, "dead"), DeadMS: rapid.SampledFrom([]uint64{0, 8000}).Draw(t, "dead age"), Idle: rapid.Uint32Range(1, 2).Draw(t, "idle"),
	}
}
