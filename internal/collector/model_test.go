package collector

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"pgregory.net/rapid"

	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/expiry"
)

// These tests run random scripts of requests, cancellations, timeouts, commits, failures
// and changes of the sink, and compare the results with a simple model that has no queues.
// Every beat and command has its own number, so that the model finds the request for
// each part of a batch.

// step is one line of a script. Its numbers are taken modulo the number of things to
// choose from.
type step struct {
	What string
	A, B int
}

var stepNames = []string{
	"wait", "beat", "beat", "beat", "beat", "beat", "group", "do", "named", "barrier", "frame", "bury",
	"commit", "commit", "commit", "lose", "unsend", "refuse", "cancel", "attach",
}

func steps() *rapid.Generator[[]step] {
	return rapid.SliceOfN(rapid.Custom(func(t *rapid.T) step {
		return step{
			What: rapid.SampledFrom(stepNames).Draw(t, "what"),
			A:    rapid.IntRange(0, 40).Draw(t, "a"),
			B:    rapid.IntRange(0, 40).Draw(t, "b"),
		}
	}), 40, 120)
}

// entry is one batch that was sent.
type entry struct {
	sent
	sink    *modelSink
	keys    map[uint64]bool
	outcome string // "" while the batch is in flight
	index   uint64
}

type modelSink struct {
	m       *model
	leading bool
}

// Send passes the batch to the script, because only that goroutine may use the model. A
// timer of the collector may fire after the script has looked, which is in the order of
// virtual time, but not synchronized for the race detector.
func (s *modelSink) Send(b *Batch, done func([]registry.Result, Commit, error)) {
	s.m.arrived <- &entry{sent: sent{b, done}, sink: s, keys: make(map[uint64]bool)}
}

// settle waits until all goroutines are blocked, and records the batches that were
// sent.
func (m *model) settle() {
	synctest.Wait()
	for len(m.arrived) > 0 {
		e := <-m.arrived
		m.look(e)
		m.entries = append(m.entries, e)
	}
}

// request is one call.
type request struct {
	what     string
	keys     []uint64
	beats    bool // the keys are those of beats
	answer   <-chan answer
	got      *answer
	cancel   context.CancelFunc
	before   int        // number of entries that were sent before the call
	canceled int        // number of entries that were sent before it was cancelled or timed out; else -1
	slowSink *modelSink // may get a renewal even after its timeout
}

func (r *request) isRenewal() bool { return r.what == "beat" || r.what == "group" || r.what == "named" }

type model struct {
	b        *bench
	cfg      Config
	sink     *modelSink
	arrived  chan *entry // batches that were sent and not recorded yet
	entries  []*entry
	requests []*request
	key      uint64
	index    uint64
	wrong    error
}

func (m *model) fail(format string, args ...any) {
	if m.wrong == nil {
		m.wrong = fmt.Errorf(format, args...)
	}
}

func (m *model) keys(n int) (keys []uint64) {
	for range n {
		m.key++
		keys = append(keys, m.key)
	}
	return keys
}

func packKeys(keys []uint64) (beats registry.Beats) {
	for _, k := range keys {
		beats = beats.Append(k, k)
	}
	return beats
}

// look records the content of a batch, and checks its limits.
func (m *model) look(e *entry) {
	beats, named, others, expired := 0, 0, 0, false
	for _, cmd := range e.Commands {
		switch cmd := cmd.(type) {
		case *registry.Renew:
			for i := range cmd.Beats.Len() {
				key, _ := cmd.Beats.At(i)
				e.keys[key] = true
			}
			beats += cmd.Beats.Len()
			if named+others > 0 {
				m.fail("a renewal stands behind a command")
			}
		case *registry.RenewNamed:
			e.keys[cmd.Epoch] = true
			named++
		case *registry.Grant:
			var key uint64
			_, _ = fmt.Sscan(cmd.ID, &key)
			e.keys[key] = true
			others++
		case *registry.Expire:
			expired = true
			continue
		}
		if expired {
			m.fail("a burial is not last")
		}
	}
	if expired && !e.sink.leading {
		m.fail("a burial was sent to a sink that does not lead")
	}
	if beats+named > 0 && others > 0 && !e.sink.leading {
		m.fail("renewals and commands were sent to a leader in one frame")
	}
	if max(named, others) > m.cfg.MaxBatchCommands && m.callers(e, false) > 1 || beats > m.cfg.MaxBatchBeats && m.callers(e, true) > 1 {
		m.fail("a batch of %d beats, %d renewals by name and %d commands", beats, named, others)
	}
	limit := m.cfg.MaxInFlight
	if !e.sink.leading {
		limit = max(limit, m.cfg.MaxSmallFrames)
	}
	if !e.sink.leading && beats+named == 0 && !slices.ContainsFunc(m.flying(e.sink), hasMoreThanBeats) {
		limit++
	}
	if n := len(m.flying(e.sink)); n >= limit {
		m.fail("%d batches are on their way already", n)
	}
}

func hasMoreThanBeats(e *entry) bool {
	return len(e.Commands) == 0 || slices.ContainsFunc(e.Commands, func(c registry.Command) bool { return !isRenew(c) })
}

// callers returns how many requests are in a batch. All single beats count as one. With
// beats, only requests with beats count.
func (m *model) callers(e *entry, beats bool) int {
	singles, others := 0, 0
	for _, r := range m.requests {
		switch {
		case len(r.keys) == 0 || !e.keys[r.keys[0]] || beats && !r.beats:
		case r.what == "beat":
			singles = 1
		default:
			others++
		}
	}
	return singles + others
}

// flying returns the batches in flight, to one sink or to all.
func (m *model) flying(sink *modelSink) (flying []*entry) {
	for _, e := range m.entries {
		if e.outcome == "" && (sink == nil || e.sink == sink) {
			flying = append(flying, e)
		}
	}
	return flying
}

func (m *model) open() (open []*request) {
	for _, r := range m.requests {
		if r.got == nil && r.cancel != nil && r.canceled < 0 {
			open = append(open, r)
		}
	}
	return open
}

// take runs one step.
func (m *model) take(s step) {
	switch s.What {
	case "beat", "group", "do", "named", "barrier":
		m.request(s)
	case "frame":
		m.frame(s)
	case "bury":
		m.b.QueueExpiry(&registry.Expire{Expirations: make([]expiry.Expiration, 1)})
	case "commit", "lose", "unsend", "refuse":
		if flying := m.flying(nil); len(flying) > 0 {
			m.end(flying[s.A%len(flying)], s.What)
		}
	case "cancel":
		if open := m.open(); len(open) > 0 {
			r := open[s.A%len(open)]
			r.canceled = len(m.entries)
			r.cancel()
		}
	case "attach":
		m.attach(s.A % 4)
	case "wait":
		<-time.After(time.Duration(s.A) * time.Millisecond)
	}
	m.settle()
	m.collect()
}

func (m *model) attach(kind int) {
	m.sink = nil
	if kind == 0 {
		m.b.Attach(nil, false)
		return
	}
	m.sink = &modelSink{m: m, leading: kind > 1}
	m.b.Attach(m.sink, kind > 1)
}

func (m *model) request(s step) {
	r := &request{what: s.What, before: len(m.entries), canceled: -1}
	m.requests = append(m.requests, r)
	ctx := m.b.ctx
	if !r.isRenewal() { // a renewal can only time out
		ctx, r.cancel = context.WithCancel(ctx)
	}

	switch s.What {
	case "beat":
		r.keys, r.beats = m.keys(1), true
		r.answer = m.b.beat(r.keys[0], r.keys[0])
	case "group":
		r.keys, r.beats = m.keys(1+s.A), true
		r.answer = m.b.group([]string{"", "n"}[s.B%2], packKeys(r.keys))
	case "do":
		r.keys = m.keys(1)
		r.answer = m.b.do(ctx, grant(fmt.Sprint(r.keys[0])))
	case "named":
		r.keys = m.keys(1)
		r.answer = m.b.named("x", r.keys[0], r.keys[0])
	case "barrier":
		r.answer = m.b.await(ctx)
	}
}

func (m *model) frame(s step) {
	r := &request{what: "frame", before: len(m.entries), canceled: -1}
	m.requests = append(m.requests, r)
	beats, others := m.keys(s.A%20), m.keys(s.B%3)
	r.keys, r.beats = append(beats, others...), len(beats) > 0
	var commands []registry.Command
	if len(beats) > 0 {
		half := len(beats) / 2
		commands = append(commands,
			&registry.Renew{Beats: packKeys(beats[:half])}, &registry.Renew{NS: "n", Beats: packKeys(beats[half:])})
	}
	for _, key := range others {
		commands = append(commands, grant(fmt.Sprint(key)))
	}
	r.answer = m.b.forward(commands...)
}

// end sets the outcome of a batch.
func (m *model) end(e *entry, outcome string) {
	e.outcome = outcome
	switch outcome {
	case "commit":
		m.index++
		e.index = m.index
		e.commit(m.index)
	case "lose":
		e.fail(ErrNoLeader)
	case "unsend":
		e.fail(ErrNotSent)
	case "refuse":
		e.fail(ErrOverloaded)
	}
}

// collect records the results of calls, and compares MarkHeard with the model.
func (m *model) collect() {
	for _, r := range m.requests {
		select {
		case a := <-r.answer:
			if r.got != nil {
				m.fail("%s %v was answered twice", r.what, r.keys)
			}
			r.got = &a
			if errors.Is(a.err, errTimeout) {
				m.noteTimeout(r)
			}
		default:
		}
		if r.isRenewal() && r.canceled < 0 {
			if here := renewalWaits(m.b.Collector, r.keys[0], r.keys[0]-1); here != (r.got == nil) {
				m.fail("%s %v answered: %v, waiting: %v", r.what, r.keys, r.got != nil, here)
			}
		}
	}
}

func (m *model) noteTimeout(r *request) {
	r.canceled = len(m.entries)
	if r.isRenewal() {
		r.slowSink = m.sink
	}
}

// verdict checks the result of one request after all batches have ended.
func (m *model) verdict(r *request) error {
	if r.got == nil {
		return errors.New("never answered")
	}
	var committed *entry
	counts := make(map[string]int)
	for i, e := range m.entries {
		if !m.holds(e, r) {
			continue
		}
		counts[e.outcome]++
		if e.outcome == "commit" {
			committed = e
		}
		if r.canceled >= 0 && i >= r.canceled && len(r.keys) > 0 && e.sink != r.slowSink {
			return errors.New("sent after its caller had left")
		}
	}
	return r.judge(counts, committed)
}

// holds says whether a batch has the request, or for a barrier could have it. It is an
// error if the batch has only a part of the request.
func (m *model) holds(e *entry, r *request) bool {
	n := 0
	for _, key := range r.keys {
		if e.keys[key] {
			n++
		}
	}
	if n > 0 && n < len(r.keys) {
		m.fail("%s %v was torn apart", r.what, r.keys)
	}
	if len(r.keys) == 0 {
		return r.got.err == nil && e.index == r.got.commit.Index
	}
	return n > 0
}

func (r *request) judge(counts map[string]int, committed *entry) error {
	undecided := counts["commit"] + counts["lose"] + counts["refuse"]
	command := r.what == "do" || r.what == "frame"
	switch err := r.got.err; {
	case counts["commit"] > 1 || command && undecided > 1:
		return fmt.Errorf("proposed too often: %v", counts)
	case err == nil && (committed == nil || committed.index != r.got.commit.Index):
		return fmt.Errorf("acknowledged at %d, but committed: %+v", r.got.commit.Index, committed)
	case err == nil:
		return r.checkResult()
	case errors.Is(err, ErrNotSent) && (r.what != "frame" || undecided > 0):
		return fmt.Errorf("said to be not sent: %v", counts)
	case errors.Is(err, ErrNoLeader) && r.canceled < 0 && !command:
		return errors.New("given up though its caller waits")
	case r.canceled < 0 && committed != nil:
		return fmt.Errorf("committed, but %w", err)
	}
	return nil
}

func (r *request) checkResult() error {
	if r.what == "do" {
		if want := fmt.Sprint(r.keys[0]); r.got.result.Lease.ID != want {
			return fmt.Errorf("got the result of %s", r.got.result.Lease.ID)
		}
		return nil
	}
	for i, b := range r.got.beats {
		if b != echoBeat(r.keys[i], r.keys[i]) {
			return fmt.Errorf("beat %d got the result of %d", r.keys[i], b.TTL)
		}
	}
	return nil
}

// finish sends and commits everything that is waiting.
func (m *model) finish() {
	m.attach(3)
	m.settle()
	for range 1000 {
		flying := m.flying(nil)
		if len(flying) == 0 {
			if _, units := m.b.held(); units == 0 {
				break
			}
			<-time.After(failurePauseMax) // for beats that wait for others, and pauses after a failure
			m.settle()
		}
		for _, e := range flying {
			m.end(e, "commit")
			m.settle()
		}
	}
	m.collect()
}

func (m *model) run(script []step) error {
	m.attach(2)
	for _, s := range script {
		if m.take(s); m.wrong != nil {
			return fmt.Errorf("after %v: %w", s, m.wrong)
		}
	}
	m.finish()
	for _, r := range m.requests {
		if err := m.verdict(r); err != nil {
			return fmt.Errorf("%s %v (%v): %w", r.what, r.keys, r.got, err)
		}
		if r.cancel != nil {
			r.cancel()
		}
	}
	if l, units := m.b.held(); m.wrong == nil && (units != 0 || l != (load{}) || m.b.Stats().InFlight != 0) {
		m.fail("left over: %d, %+v", units, l)
	}
	return m.wrong
}

func TestCollectorMatchesItsModel(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		cfg := Config{
			MaxInFlight:      rapid.IntRange(1, 3).Draw(rt, "in flight"),
			MaxSmallFrames:   rapid.IntRange(1, 4).Draw(rt, "frames"),
			MaxBatchBeats:    rapid.SampledFrom([]int{5, 20, 100}).Draw(rt, "batch"),
			MaxBatchCommands: rapid.IntRange(2, 5).Draw(rt, "commands"),
			MaxSingles:       rapid.SampledFrom([]int{8, 1000}).Draw(rt, "singles"),
			MaxGroupBeats:    rapid.SampledFrom([]int{100, 10_000}).Draw(rt, "groups"),
			MaxCommands:      rapid.SampledFrom([]int{3, 1000}).Draw(rt, "waiting"),
			MaxLinger:        rapid.SampledFrom([]time.Duration{time.Nanosecond, failurePauseMax}).Draw(rt, "linger"),
			Timeout:          rapid.SampledFrom([]time.Duration{0, 15 * time.Millisecond, 60 * time.Millisecond}).Draw(rt, "timeout"),
		}
		script := steps().Draw(rt, "script")
		var err error
		bubble(t, cfg, func(t *testing.T, b *bench) {
			err = (&model{b: b, cfg: b.cfg, arrived: make(chan *entry, 64)}).run(script)
		})
		if err != nil {
			rt.Fatal(err)
		}
	})
}
