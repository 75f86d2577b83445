package session

import (
	"bytes"
	"context"
	"fmt"
	"testing"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/backend/backendtest"
	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/internal/feed"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/api/internal/snapshot"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/watch"
)

func newServer(t testing.TB, node backend.Node) *Server {
	t.Helper()
	s, err := ops.New(ops.Config{Node: node})
	if err != nil {
		t.Fatal(err)
	}
	return New(s, snapshot.NewReader(s), feed.NewOpener(s))
}

// leaderless is a node that commits nothing.
type leaderless struct{ *backendtest.Node }

func (leaderless) Do(context.Context, registry.Command, backend.CommitOptions) (registry.Result, error) {
	return registry.Result{}, backend.ErrNoLeader
}

func newHollow(t testing.TB) *Server { return newServer(t, leaderless{backendtest.New(0)}) }

// TestEndedLeaseIsReportedOnce checks a lease that ends while a request of the session
// may have ended it. The client is told once: in the answer, or with a lost frame.
func TestEndedLeaseIsReportedOnce(t *testing.T) {
	id := core.Identity{NS: "default", ID: "a"}
	certificate := &lease.EndRecord{Epoch: 7}
	for _, test := range []struct {
		name        string
		early, mine bool // the event comes before the answer; the answer reports the end
		told        int
	}{
		{"by this session", false, true, 0},
		{"by this session, and the event is first", true, true, 0},
		{"by another, while the request fails", true, false, 1},
		{"by another, after the request failed", false, false, 1},
	} {
		c := newSession(newHollow(t), jsonFrames)
		c.leases.add(7, id)
		c.leases.openMailbox(7)
		if epoch := c.leases.expectTakeover(id); epoch != 7 {
			t.Fatalf("%s: epoch %d", test.name, epoch)
		}
		c.leases.expectEnd(7)
		if test.early {
			c.leases.noteEnd(7, certificate)
		}
		c.leases.requestDone(7, false)
		c.leases.requestDone(7, test.mine)
		if !test.early {
			c.leases.noteEnd(7, certificate)
		}
		if got := len(c.leases.ended); got != test.told {
			t.Errorf("%s: %d lost frames", test.name, got)
		}
		c.releaseAll()
	}
}

// TestRegistrationsMayFinishInAnyOrder checks that the newest lease of an id keeps the
// mailbox when an older registration finishes later, and that a lease which the client
// gave back meanwhile gets no owner.
func TestRegistrationsMayFinishInAnyOrder(t *testing.T) {
	id := core.Identity{NS: "default", ID: "a"}
	c := newSession(newHollow(t), jsonFrames)
	defer c.releaseAll()
	for _, epoch := range []uint64{7, 9} {
		c.leases.add(epoch, id)
	}
	for _, epoch := range []uint64{9, 7} {
		if !c.leases.openMailbox(epoch) {
			t.Errorf("the session does not have epoch %d", epoch)
		}
	}
	c.leases.noteEnd(7, &lease.EndRecord{Epoch: 7})
	if open := c.leases.mailboxes[id]; open == nil || open.epoch != 9 {
		t.Errorf("the mailbox of the newer lease is not open: %+v", open)
	}
	c.leases.ended = nil
	c.leases.add(11, id)
	c.leases.expectEnd(11)
	c.leases.requestDone(11, true)
	if c.leases.becomeOwner(11); len(c.leases.ended) != 0 || c.server.leaseOwners.isOwner(11, &c.leases) {
		t.Errorf("the session owns a lease that was given back: %+v", c.leases.ended)
	}
}

// TestClosingSessionClaimsNoLease checks a registration that was repeated on a second
// session: the first one, which is closing, must not take the lease back.
func TestClosingSessionClaimsNoLease(t *testing.T) {
	id := core.Identity{NS: "default", ID: "a"}
	s := newHollow(t)
	var both [2]*session
	for i := range both {
		both[i] = newSession(s, jsonFrames)
	}
	gone, next := both[0], both[1]
	gone.closeWith(&closeReason{silent: true})
	next.leases.add(7, id)
	s.leaseOwners.claim(7, &next.leases)
	gone.leases.add(7, id)
	if gone.leases.becomeOwner(7); !s.leaseOwners.isOwner(7, &next.leases) {
		t.Error("the lease has lost its owner")
	}
}

// TestSessionWatchEndsWhenCompacted checks that a watch ends with a problem if its
// client reads so slowly that its next events are compacted. The rid is free again
// afterwards.
func TestSessionWatchEndsWhenCompacted(t *testing.T) {
	kept := true
	hub, err := watch.New(watch.Config{
		Encode: render.EncodeEvent, Revision: func() uint64 { return 5 },
		Log: func(uint64, int) ([]history.Event, uint64, bool) { return nil, 4, kept },
	})
	if err != nil {
		t.Fatal(err)
	}
	node := backendtest.New(0)
	node.Events = hub
	s := newServer(t, node)
	c := newSession(s, jsonFrames)
	w := &writer{session: c}
	ask := func() []byte {
		_ = c.handleFrame(frameText, []byte(`{"op":"watch","rid":"w","after":0}`))
		c.workers.Wait()
		out, _ := w.takePending()
		return out.frames
	}
	if got := ask(); !bytes.Contains(got, []byte(`"op":"ok","rid":"w"`)) {
		t.Fatalf("%q", got)
	}
	kept = false
	w.queueWatches()
	got, n := w.pushEvents(nil)
	for _, want := range []string{`"op":"error","rid":"w"`, `"code":"compacted"`, `"oldest_revision":4`} {
		if n != 1 || !bytes.Contains(got, []byte(want)) {
			t.Errorf("%q, %d frames: want %s", got, n, want)
		}
	}
	kept = true
	if got := ask(); !bytes.Contains(got, []byte(`"op":"ok"`)) {
		t.Errorf("%q", got)
	}
	c.releaseAll()
}

// TestSessionReleasesSnapshotParts checks that a snapshot part which waits for a slow
// client stays in use until it is written or its watch ends. Parts in use count against
// the budget.
func TestSessionReleasesSnapshotParts(t *testing.T) {
	s := newServer(t, backendtest.New(100))
	for _, test := range []struct {
		name string
		end  func(*session, *writer)
	}{
		{"pushed", func(_ *session, w *writer) { w.queueWatches(); w.pushEvents(nil) }},
		{"unwatched", func(c *session, _ *writer) { _ = c.handleFrame(frameText, []byte(`{"op":"unwatch","rid":"w"}`)) }},
		{"gone", func(c *session, _ *writer) { c.releaseAll() }},
	} {
		c := newSession(s, jsonFrames)
		w := &writer{session: c}
		_ = c.handleFrame(frameText, []byte(`{"op":"watch","rid":"w"}`))
		c.workers.Wait()
		w.queueWatches()
		w.pushEvents(nil) // begins to read the first part
		c.partReaders.Wait()
		before := s.Budgets.Lists.Bytes()
		if test.end(c, w); before == 0 || s.Budgets.Lists.Bytes() != 0 {
			t.Errorf("%s: %d bytes, then %d", test.name, before, s.Budgets.Lists.Bytes())
		}
		c.releaseAll()
	}
}

// memorySession is a session without a connection, whose answers go to memory.
type memorySession struct {
	*session
	writer *writer
}

func newMemorySession(t testing.TB, format *frameFormat) *memorySession {
	t.Helper()
	c := newSession(newHollow(t), format)
	c.leases.byEpoch = map[uint64]*heldLease{1_700_000_000_000: {}}
	return &memorySession{session: c, writer: &writer{session: c}}
}

// ask handles a frame, and discards the pending answers once there are a hundred.
func (m *memorySession) ask(payload []byte) {
	_ = m.handleFrame(int(m.format.opcode), payload)
	if m.pending.count >= 100 {
		out, _ := m.writer.takePending()
		out.release()
		m.usedWeight -= out.weight
	}
}

// heartbeatFrame is a heartbeat in the form in which clients send it.
type heartbeatFrame struct {
	format  *frameFormat
	payload []byte
}

func heartbeatFrames(t testing.TB) map[string]heartbeatFrame {
	t.Helper()
	frame := map[string]any{"op": "heartbeat", "rid": 17, "id": "web-000001", "epoch": 1_700_000_000_000, "seq": 17}
	return map[string]heartbeatFrame{
		"codec=json": {jsonFrames, []byte(`{"op":"heartbeat","rid":17,"id":"web-000001","epoch":1700000000000,"seq":17}`)},
		"codec=cbor": {cborFrames, inCBOR(t, frame)},
	}
}

// inCBOR encodes what a benchmark sends.
func inCBOR(t testing.TB, body any) []byte {
	t.Helper()
	raw, err := codec.MarshalCBOR(body)
	if err != nil {
		t.Fatal(err)
	}
	return raw
}

// BenchmarkSessionHeartbeat measures a heartbeat on a session, from its frame to the
// frame of its answer.
func BenchmarkSessionHeartbeat(b *testing.B) {
	for name, c := range heartbeatFrames(b) {
		b.Run(name, func(b *testing.B) {
			m := newMemorySession(b, c.format)
			b.ReportAllocs()
			for b.Loop() {
				m.ask(c.payload)
			}
		})
	}
}

// BenchmarkScanBeatFrame measures decoding the frame of a heartbeat.
func BenchmarkScanBeatFrame(b *testing.B) {
	for name, c := range heartbeatFrames(b) {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			for b.Loop() {
				if _, ok := c.format.scanHeartbeat(c.payload); !ok {
					b.Fatal("scanHeartbeat did not recognize the frame")
				}
			}
		})
	}
}

// BenchmarkAppendFrame measures encoding a frame around a payload.
func BenchmarkAppendFrame(b *testing.B) {
	for _, size := range []int{100, 1000, 100_000} {
		b.Run(fmt.Sprintf("bytes=%d", size), func(b *testing.B) {
			payload := make([]byte, size)
			var dst []byte
			b.SetBytes(int64(size))
			b.ReportAllocs()
			for b.Loop() {
				dst = appendFrame(dst[:0], frameText, payload)
			}
		})
	}
}

func TestReadsWeighAsMuchAsTheirResponsesMay(t *testing.T) {
	for _, op := range []string{wire.OpList, wire.OpLookup} {
		c := newSession(newHollow(t), jsonFrames)
		if reason := c.handleFrame(int(jsonFrames.opcode), fmt.Appendf(nil, `{"op":%q,"rid":1}`, op)); reason != nil {
			t.Fatal(reason)
		}
		if c.workers.Wait(); c.usedWeight != readWeight || c.pending.weight != readWeight {
			t.Errorf("%s holds a weight of %d, and its response frees %d", op, c.usedWeight, c.pending.weight)
		}
	}
}

// A lease that its session does not own would get no messages, and would not leave on close.
func TestBatchBeyondTheLeasesOfASessionIsRefused(t *testing.T) {
	c := newSession(newHollow(t), jsonFrames)
	for epoch := range uint64(wire.MaxSessionLeases - 1) {
		c.leases.add(epoch+1, core.Identity{NS: "default", ID: fmt.Sprint(epoch)})
	}
	if reason := c.handleFrame(int(jsonFrames.opcode), []byte(`{"op":"registrations","rid":1,"leases":[{"id":"a"},{"id":"b"}]}`)); reason != nil {
		t.Fatal(reason)
	}
	if c.workers.Wait(); !bytes.Contains(c.pending.frames, []byte(wire.CodeOverloaded)) {
		t.Errorf("the response is %s", c.pending.frames)
	}
}
