package registry_test

import (
	"maps"
	"reflect"
	"slices"
	"strings"
	"testing"

	"pgregory.net/rapid"

	"github.com/rollcall/rollcall/internal/protocol/hostname"
	. "github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/internal/testbed"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
)

// model is a simple registry without regard for memory and speed. It has a map of leases
// and a list of all end records, and responds with the codes of the HTTP API
// (docs/reference/http.md).
type model struct {
	term, revision uint64
	cluster        string
	wall           int64
	time           uint64 // of the cluster
	leases         map[core.Identity]*modelLease
	ended          []modelEnd // oldest first
	holds          map[testbed.ServiceName]*modelHold
	rules          uint32
	contenders     map[uint64]*modelSlot // by epoch
	blocked        []*modelSlot
	past           []map[core.Identity]lease.Lease // what lived at the end of each revision but the present one
}

type modelHold struct {
	reason             string
	since, ends, rests uint64
}

type modelLease struct {
	lease.Lease
	key      string
	replaced uint64
}

type modelEnd struct {
	modelLease
	cause    lease.Cause
	revision uint64
}

// response is the model's result of one command.
type response struct {
	code            core.Code
	revision        uint64
	epoch           uint64 // of the lease in the result
	current         uint64
	seq             uint64
	ended           uint64 // epoch of the end record in the result
	expired         int
	beats           []BeatResult
	replaced        uint64
	event           history.EventType
	created, silent bool
}

func (m *model) apply(c Command) response {
	switch c := c.(type) {
	case *Grant:
		return m.grant(c)
	case *Contend:
		return m.contend(c)
	case *Renew:
		a := m.say(core.OK)
		for i := range c.Beats.Len() {
			epoch, seq := c.Beats.At(i)
			b := m.renew(c.NS, epoch, seq)
			a.beats = append(a.beats, b)
			m.release(&a, m.byEpoch(epoch), b)
		}
		return a
	case *RenewNamed:
		return m.renewNamed(c)
	case *Patch:
		return m.patch(c)
	case *Leave:
		return m.leave(c)
	case *Evict:
		return m.evict(c)
	case *Expire:
		return m.expire(c)
	case *Hold:
		return m.hold(c)
	case *Release:
		return m.endHolds(c)
	case *Serve:
		if c.Term != m.term {
			return m.say(core.WrongTerm)
		}
		if m.cluster != "" && m.cluster != c.ClusterID {
			return m.say(core.ForeignCluster)
		}
		m.cluster = c.ClusterID
	}
	return m.say(core.OK)
}

func (m *model) say(code core.Code) response {
	return response{code: code, revision: m.revision, silent: true}
}

func (m *model) event(kind history.EventType, epoch uint64) response {
	return response{code: core.OK, revision: m.revision, event: kind, epoch: epoch}
}

// next begins a new revision.
func (m *model) next() {
	m.past = append(m.past, m.present())
	m.revision++
}

// present returns copies of all live leases.
func (m *model) present() map[core.Identity]lease.Lease {
	live := make(map[core.Identity]lease.Lease, len(m.leases))
	for who, l := range m.leases {
		live[who] = l.Lease
	}
	return live
}

func (m *model) grant(c *Grant) response {
	who := core.Identity{NS: c.NS, ID: c.ID}
	l := m.leases[who]
	if c.Key != "" {
		if l != nil && l.key == c.Key {
			a := m.say(core.Duplicate)
			a.epoch, a.revision, a.replaced = l.Epoch, l.Epoch, l.replaced
			return a
		}
		for _, e := range slices.Backward(m.ended) {
			if e.NS == c.NS && e.ID == c.ID && e.key == c.Key {
				return m.gone(who, e.Epoch)
			}
		}
	}
	if l != nil && c.IfAbsent {
		a := m.say(core.Taken)
		a.epoch = l.Epoch
		return a
	}
	m.next()
	a := m.event(history.EventRegistered, m.revision)
	if l != nil {
		a.event, a.replaced = history.EventReplaced, l.Epoch
		m.end(l, lease.CauseReplaced)
	}
	a.created = l == nil
	m.leases[who] = &modelLease{lease.Lease{
		NS: c.NS, ID: c.ID, Spec: c.Spec, State: lease.Alive, Epoch: m.revision, TTL: c.TTL,
		GrantedAt: m.wall, RenewedAt: m.wall, Revision: m.revision,
	}, c.Key, a.replaced}
	return a
}

func (m *model) end(l *modelLease, cause lease.Cause) {
	m.endContender(l, cause)
	m.ended = append(m.ended, modelEnd{*l, cause, m.revision})
	delete(m.leases, core.Identity{NS: l.NS, ID: l.ID})
}

// gone returns the response for an epoch that is not live.
func (m *model) gone(who core.Identity, epoch uint64) response {
	if l := m.leases[who]; l != nil && l.Epoch > epoch {
		a := m.say(core.Superseded)
		a.current = l.Epoch
		return a
	}
	for _, e := range m.ended {
		if e.Epoch == epoch && e.NS == who.NS && e.ID == who.ID {
			a := m.say(core.Ended)
			a.ended = epoch
			return a
		}
	}
	return m.say(core.NotFound)
}

func (m *model) byEpoch(epoch uint64) *modelLease {
	for _, l := range m.leases {
		if l.Epoch == epoch {
			return l
		}
	}
	return nil
}

func (m *model) renew(ns string, epoch, seq uint64) BeatResult {
	if l := m.byEpoch(epoch); l != nil {
		if ns != "" && l.NS != ns {
			return BeatResult{Code: core.NotFound}
		}
		return l.beat(seq, m.wall)
	}
	for _, e := range m.ended {
		if e.Epoch == epoch && (ns == "" || e.NS == ns) {
			a := m.gone(core.Identity{NS: e.NS, ID: e.ID}, epoch)
			return BeatResult{Code: a.code, Current: a.current}
		}
	}
	return BeatResult{Code: core.NotFound}
}

func (l *modelLease) beat(seq uint64, wall int64) BeatResult {
	b := BeatResult{TTL: l.TTL}
	switch {
	case seq > l.Seq+MaxJump:
		b.Code, b.Current = core.Jump, l.Seq
	case seq > l.Seq:
		l.Missed += seq - l.Seq - 1
		l.Renewals++
		l.Seq, l.RenewedAt = seq, wall
		b.RemainingMS = l.TTL
	case seq == l.Seq && seq != 0:
		b.Code = core.Duplicate
	default:
		b.Code, b.Current = core.StaleSequence, l.Seq
	}
	return b
}

func (m *model) renewNamed(c *RenewNamed) response {
	who := core.Identity{NS: c.NS, ID: c.ID}
	l := m.leases[who]
	if l == nil || l.Epoch != c.Epoch {
		a := m.gone(who, c.Epoch)
		a.beats = []BeatResult{{Code: a.code, Current: a.current}}
		return a
	}
	b := l.beat(c.Seq, m.wall)
	a := m.say(b.Code)
	a.seq, a.beats = b.Current, []BeatResult{b}
	m.release(&a, l, b)
	return a
}

// release gives a held lease its former state if its beat was accepted.
func (m *model) release(a *response, l *modelLease, b BeatResult) {
	if b.Code == core.OK && l.State == lease.Held {
		m.next()
		l.State, l.Resumes, l.HeldReason, l.Revision = l.Resumes, 0, "", m.revision
		a.revision, a.event, a.silent = m.revision, history.EventReleased, false
	}
}

func (m *model) patch(c *Patch) response {
	who := core.Identity{NS: c.NS, ID: c.ID}
	l := m.leases[who]
	if l == nil || l.Epoch != c.Epoch {
		return m.gone(who, c.Epoch)
	}
	to := l.Lease
	if c.State != nil && l.State == lease.Held {
		to.Resumes = *c.State
	} else if c.State != nil {
		to.State = *c.State
	}
	if c.Address != nil {
		to.Spec.Address = *c.Address
	}
	if c.Port != nil {
		to.Spec.Port = *c.Port
	}
	if c.Tags != nil {
		to.Spec.Tags = testbed.NilIfEmpty(*c.Tags)
	}
	if c.Meta != nil {
		to.Spec.Meta = *c.Meta
		if host := l.Spec.MetaValue(hostname.MetaKey); m.rules >= core.KeptHostRules && host != "" && to.Spec.MetaValue(hostname.MetaKey) == "" {
			to.Spec.Meta = append(slices.Clone(*c.Meta), lease.Pair{Key: hostname.MetaKey, Value: host})
			slices.SortFunc(to.Spec.Meta, func(a, b lease.Pair) int { return strings.Compare(a.Key, b.Key) })
		}
	}
	if reflect.DeepEqual(to, l.Lease) {
		a := m.say(core.OK)
		a.epoch = l.Epoch
		return a
	}
	m.next()
	kind := history.EventUpdated
	if !l.Drains() && to.Drains() {
		kind = history.EventDraining
	}
	to.Revision = m.revision
	l.Lease = to
	return m.event(kind, l.Epoch)
}

func (m *model) leave(c *Leave) response {
	who := core.Identity{NS: c.NS, ID: c.ID}
	if l := m.leases[who]; l != nil && l.Epoch == c.Epoch {
		return m.finish(l, lease.CauseLeft, history.EventLeft)
	}
	freed := m.releaseBlocked(who, c.Epoch)
	for _, e := range m.ended {
		if e.Epoch == c.Epoch && e.NS == c.NS && e.ID == c.ID && (freed || e.cause == lease.CauseLeft) {
			a := m.repeat(e)
			if freed {
				a.revision = m.revision
			}
			return a
		}
	}
	return m.gone(who, c.Epoch)
}

func (m *model) finish(l *modelLease, cause lease.Cause, kind history.EventType) response {
	m.next()
	m.end(l, cause)
	a := m.event(kind, 0)
	a.ended = l.Epoch
	return a
}

func (m *model) repeat(e modelEnd) response {
	a := m.say(core.OK)
	a.revision, a.ended = e.revision, e.Epoch
	return a
}

func (m *model) evict(c *Evict) response {
	who := core.Identity{NS: c.NS, ID: c.ID}
	if l := m.leases[who]; l != nil {
		return m.finish(l, lease.CauseEvicted, history.EventEvicted)
	}
	for _, e := range slices.Backward(m.ended) {
		if e.NS == c.NS && e.ID == c.ID && e.cause == lease.CauseEvicted {
			return m.repeat(e)
		} else if e.NS == c.NS && e.ID == c.ID {
			return m.gone(who, e.Epoch)
		}
	}
	return m.say(core.NotFound)
}

func (m *model) expire(c *Expire) response {
	if c.Term != m.term {
		return m.say(core.WrongTerm)
	}
	expired := 0
	for _, b := range c.Expirations {
		if l := m.byEpoch(b.Epoch); l != nil && l.Seq == b.Seq {
			m.next()
			m.end(l, lease.CauseExpired)
			expired++
		}
	}
	a := m.say(core.OK)
	a.expired, a.silent = expired, expired == 0
	return a
}

// listed responds to a query without an index, from all current or former leases.
func listed(live map[core.Identity]lease.Lease, q query.Query) []lease.Lease {
	var found []lease.Lease
	for _, who := range slices.SortedFunc(maps.Keys(live), func(a, b core.Identity) int { return strings.Compare(a.ID, b.ID) }) {
		l := live[who]
		has := func(tag string) bool { return slices.Contains(l.Spec.Tags, tag) }
		hasPair := func(p lease.Pair) bool { return slices.Contains(l.Spec.Meta, p) }
		if l.NS == q.NS && l.ID > q.After && strings.HasPrefix(l.ID, q.Prefix) &&
			(q.Service == "" || q.Service == l.Spec.Service) && every(q.Tags, has) && every(q.Meta, hasPair) &&
			(len(q.States) == 0 || slices.Contains(q.States, l.State)) {
			found = append(found, l)
		}
	}
	return found
}

// The state machine and the model have the same results for every command, and the same
// live leases.
func TestStateIsTheModel(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		s := NewReplica("n1")
		rules := rapid.SampledFrom([]uint32{core.LatestRules, 0}).Draw(t, "rules")
		s.Apply(Position{Index: 1, Term: 1}, &Entry{Commands: []Command{&SetRules{Level: rules}}}, 0) // from here on advances count
		m := &model{
			term: 1, rules: rules, leases: make(map[core.Identity]*modelLease), holds: make(map[testbed.ServiceName]*modelHold),
			contenders: make(map[uint64]*modelSlot),
		}
		h := &modelHistory{model: m}
		for i := range rapid.IntRange(1, 40).Draw(t, "commands") {
			c := testbed.DrawCommand(t, s.Revision())
			if serve, ok := c.(*Serve); ok {
				serve.Retention = testbed.DrawEventRetention(t)
			}
			m.wall = int64(i) * 10
			e := Entry{Wall: m.wall, Advance: rapid.Uint32Range(0, 3000).Draw(t, "advance"), Proposer: "n1", Commands: []Command{c}}
			m.time += uint64(e.Advance)
			out := s.Apply(Position{Index: uint64(i) + 2, Term: 1}, &e, 0)
			compare(t, out, m.apply(c))
			m.tidy()
			m.unblock()
			compareLock(t, s, m)
			compareHolds(t, s, m)
			h.follow(t, &e, out)
			h.compare(t, s)
			compareLeases(t, s, m)
			compareList(t, s, m)
		}
		if err := testbed.Audit(s); err != nil {
			t.Fatal(err)
		}
	})
}

func compare(t *rapid.T, out Outcome, want response) {
	r := out.Results[0]
	got := response{
		code: r.Code, revision: r.Revision, current: r.CurrentEpoch, seq: r.CurrentSeq, expired: r.Affected,
		replaced: r.ReplacedEpoch, created: r.Created, silent: len(out.Events) == 0,
	}
	if r.Lease != nil {
		got.epoch = r.Lease.Epoch
	}
	if r.EndRecord != nil {
		got.ended = r.EndRecord.Epoch
	}
	if len(out.Events) > 0 && r.Affected == 0 {
		got.event = out.Events[0].Type
	}
	for _, b := range r.Beats {
		if b.Code != core.OK {
			b.RemainingMS = 0
		}
		got.beats = append(got.beats, b)
	}
	if !reflect.DeepEqual(got, want) {
		t.Fatalf("got  %+v\nwant %+v", got, want)
	}
}

func compareHolds(t *rapid.T, s *Replica, m *model) {
	got := make(map[testbed.ServiceName]*modelHold)
	for name, h := range testbed.HoldsOf(s.State) {
		got[name] = &modelHold{h.Reason, h.Since, h.Ends, h.Rests}
	}
	if !reflect.DeepEqual(got, m.holds) {
		t.Fatalf("holds %+v, want %+v", got, m.holds)
	}
}

func compareLeases(t *rapid.T, s *Replica, m *model) {
	if s.Leases().Len() != len(m.leases) || s.Revision() != m.revision {
		t.Fatalf("%d leases at revision %d, want %d at %d", s.Leases().Len(), s.Revision(), len(m.leases), m.revision)
	}
	for who, want := range m.leases {
		got, ok := s.Leases().Get(who.NS, who.ID)
		got.Slot = 0
		if !ok || !reflect.DeepEqual(got, want.Lease) {
			t.Fatalf("lease %v is %+v, want %+v", who, got, want.Lease)
		}
		if ns, id, ok := s.Leases().Holder(got.Epoch); !ok || ns != who.NS || id != who.ID {
			t.Fatalf("epoch %d is held by %s/%s, want %v", got.Epoch, ns, id, who)
		}
	}
	for _, e := range m.ended {
		c, ok := s.History().EndRecordOf(e.Epoch)
		if !ok || c.Cause != e.cause || c.Revision != e.revision || c.LastSeq != e.Seq || c.Missed != e.Missed || c.Service != e.Spec.Service {
			t.Fatalf("end record of %d is %+v, want %+v", e.Epoch, c, e)
		}
	}
}

func drawQuery(t *rapid.T) query.Query {
	q := query.Query{NS: testbed.SomeNS.Draw(t, "query ns"), Service: testbed.SomeService.Draw(t, "query service"), Limit: rapid.IntRange(1, 3).Draw(t, "limit")}
	q.Prefix = rapid.SampledFrom([]string{"", "z", "y"}).Draw(t, "prefix")
	q.After = rapid.SampledFrom([]string{"", "x", "z"}).Draw(t, "after")
	if rapid.Bool().Draw(t, "more conditions") {
		q.Tags, q.Meta = testbed.SomeTags.Draw(t, "query tags"), testbed.DrawMeta(t)
		q.States = rapid.SampledFrom([][]lease.State{nil, {lease.Alive}, {lease.Draining, lease.Held}}).Draw(t, "states")
	}
	return q
}

func compareList(t *rapid.T, s *Replica, m *model) {
	q := drawQuery(t)
	want := testbed.IDs(listed(m.present(), q))
	page := s.Query().List(q)
	got := testbed.IDs(page.Leases)
	n := min(q.Limit, len(want))
	if !slices.Equal(got, want[:n]) || page.More != (n < len(want)) {
		t.Fatalf("%+v\nlists %v, more %v, want %v", q, got, page.More, want)
	}
	if page.More && page.Next < got[n-1] {
		t.Fatalf("next is %q after %v", page.Next, got)
	}
}

// The holds of the model.

// scopeOf returns the hold that applies to a lease, or nil.
func (m *model) scopeOf(l *modelLease) *modelHold {
	if h := m.holds[testbed.ServiceName{NS: l.NS, Service: l.Spec.Service}]; h != nil {
		return h
	}
	return m.holds[testbed.ServiceName{NS: l.NS, Service: ""}]
}

// held counts the held leases of a service, or of a namespace.
func (m *model) held(scope testbed.ServiceName) (count int) {
	for _, l := range m.leases {
		if l.State == lease.Held && l.NS == scope.NS && (scope.Service == "" || scope.Service == l.Spec.Service) {
			count++
		}
	}
	return count
}

func (m *model) hold(c *Hold) response {
	if c.Term != m.term {
		return m.say(core.WrongTerm)
	}
	held := 0
	for _, b := range c.Expirations {
		l := m.byEpoch(b.Epoch)
		if l == nil || m.contenders[b.Epoch] != nil || l.Seq != b.Seq || l.State == lease.Held || l.NS != c.NS || c.Service != "" && l.Spec.Service != c.Service {
			continue
		}
		h := m.scopeOf(l)
		if h == nil {
			h = &modelHold{c.Reason, m.time, m.time + c.MaxMS, m.time + c.MaxMS + c.RestMS}
			m.holds[testbed.ServiceName{NS: c.NS, Service: c.Service}] = h
		} else if h.ends <= m.time {
			continue
		}
		m.next()
		held++
		l.State, l.Resumes, l.HeldReason, l.Revision = lease.Held, l.State, h.reason, m.revision
	}
	a := m.say(core.OK)
	a.expired, a.silent = held, held == 0
	return a
}

func (m *model) endHolds(c *Release) response {
	scope := testbed.ServiceName{NS: c.NS, Service: c.Service}
	a := m.say(core.OK)
	a.expired = m.held(scope)
	if h := m.holds[testbed.ServiceName{NS: c.NS}]; h != nil && m.holds[scope] == nil && a.expired > 0 {
		m.holds[scope] = new(*h)
	}
	for name, h := range m.holds {
		if (name == scope || c.Service == "" && name.NS == c.NS) && h.ends > m.time {
			h.ends, h.rests = m.time, m.time+h.rests-h.ends
		}
	}
	return a
}

// tidy forgets the holds without held leases, and those whose rest is over.
func (m *model) tidy() {
	for name, h := range m.holds {
		if m.held(name) == 0 && (h.ends > m.time || h.rests <= m.time) {
			delete(m.holds, name)
		}
	}
}

func every[T any](list []T, is func(T) bool) bool {
	return !slices.ContainsFunc(list, func(v T) bool { return !is(v) })
}
