package api_test

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/gorilla/websocket"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
)

// pushedOffsets returns the offsets of the next count messages, which must be pushed to
// the id to.
func (l *testSession) pushedOffsets(to string, count int) string {
	l.t.Helper()
	all := make([]string, count)
	for i := range all {
		m := l.nextPushed(wire.OpMessage)
		if m["to"] != to {
			l.t.Fatalf("pushed %v, want one to %s", m, to)
		}
		all[i] = fmt.Sprint(m["message"].(map[string]any)["offset"])
	}
	return strings.Join(all, " ")
}

// expectNothingPushed checks that no frame is pushed before the answer to a request.
func (l *testSession) expectNothingPushed() {
	l.t.Helper()
	l.request("unwatch", object{"watch": "nothing"})
	if len(l.pushed) > 0 {
		l.t.Fatalf("pushed %v", l.pushed)
	}
}

// TestMailIsReplayed checks that a session is pushed all pending messages of its leases
// in order, then the new ones, and that another session takes over the mail by renewing
// the lease.
func TestMailIsReplayed(t *testing.T) {
	_, c := newServer(t)
	for i := range 200 {
		c.mail("a", fmt.Sprintf(`{"body":%d}`, i))
	}
	c.do("POST", boxOfA+"/ack", `{"up_to":100}`).is(200)
	first := c.openJSONSession()
	epoch := first.register("a")
	var want []string
	for i := 101; i <= 200; i++ {
		want = append(want, fmt.Sprint(i))
	}
	if got := first.pushedOffsets("a", 100); got != strings.Join(want, " ") {
		t.Fatalf("replayed %s", got)
	}
	c.mail("a", `{"body":"live"}`)
	if got := first.pushedOffsets("a", 1); got != "201" {
		t.Fatalf("live %s", got)
	}
	first.expectNothingPushed()
	c.do("POST", boxOfA+"/ack", `{"up_to":199}`).is(200)

	second := c.openJSONSession()
	second.request("heartbeat", object{"id": "a", "epoch": epoch, "seq": 1}).ok(t)
	if got := second.pushedOffsets("a", 2); got != "200 201" {
		t.Fatalf("replayed to the session that renewed last: %s", got)
	}
	c.mail("a", `{"body":"live"}`)
	if got := second.pushedOffsets("a", 1); got != "202" {
		t.Fatalf("live %s", got)
	}
	first.expectNothingPushed()

	first.request("heartbeats", object{"beats": [][]uint64{{epoch, 2}}}).ok(t)
	if got := first.pushedOffsets("a", 1); got != "202" {
		t.Fatalf("replayed to the session that had the others before: %s", got)
	}
	third := c.openJSONSession()
	third.request("heartbeats", object{"beats": [][]uint64{{epoch, 3}}}).ok(t)
	if got := third.pushedOffsets("a", 3); got != "200 201 202" {
		t.Fatalf("replayed after a batch: %s", got)
	}
	second.expectNothingPushed()
	if again := first.register("a"); again <= epoch {
		t.Fatalf("epoch %d after %d", again, epoch)
	}
	if got := first.pushedOffsets("a", 3); got != "200 201 202" {
		t.Fatalf("replayed after a registration: %s", got)
	}
	first.expectNothingPushed()
}

// TestTwoSessionsMayShareAnEpoch checks two sessions that renew one lease in turns, as
// a browser tab and its duplicate do. Each is pushed a message once, however often they
// take the lease from each other.
func TestTwoSessionsMayShareAnEpoch(t *testing.T) {
	n, c := newServer(t)
	tabs := []*testSession{c.openJSONSession(), c.openJSONSession()}
	epoch := tabs[0].register("a")
	for range 100 {
		c.mail("a", `{"body":1}`)
	}
	tabs[0].pushedOffsets("a", 100)
	c.do("POST", boxOfA+"/nack", `{"ids":["`+c.read(boxOfA + "/messages?limit=1").Messages[0].ID+`"],"unordered":true}`).is(200)
	n.pass(time.Second)
	tabs[0].pushedOffsets("a", 1)
	for seq := range 20 {
		tab := tabs[(seq+1)%2]
		tab.request("heartbeat", object{"id": "a", "epoch": epoch, "seq": seq + 1}).ok(t)
		if seq == 0 {
			tab.pushedOffsets("a", 100)
		}
		tab.expectNothingPushed()
	}
	c.mail("a", `{"body":2}`)
	if got := tabs[0].pushedOffsets("a", 1); got != "101" {
		t.Errorf("pushed %s", got)
	}
	tabs[1].expectNothingPushed()
}

// TestAckWithoutEpochIsFenced checks that an ack or nack without an epoch carries the
// one under which its session last read the mailbox, even if another session has the
// lease now.
func TestAckWithoutEpochIsFenced(t *testing.T) {
	_, c := newServer(t)
	c.mail("a", `{"id":"`+firstUUID+`","body":1}`)
	l, other := c.openJSONSession(), c.openJSONSession()
	l.register("a")
	l.pushedOffsets("a", 1)
	other.register("a")
	l.nextPushed(wire.OpLost)
	ack, nack := object{"id": "a", "up_to": 1}, object{"id": "a", "ids": []string{firstUUID}}
	l.request("ack", ack).refused(t, wire.CodeSuperseded, "")
	l.request("nack", nack).refused(t, wire.CodeSuperseded, "")
	if got := other.request("nack", nack).ok(t); got["nacked"] != 1.0 {
		t.Errorf("nacked %v", got)
	}
	c.openJSONSession().request("ack", ack).ok(t) // a session that never read the mailbox acks as an HTTP client does
	l.register("a")
	if got := l.request("ack", ack).ok(t); got["acked"] != 0.0 {
		t.Errorf("acked %v", got)
	}
}

// TestNackedMailComesAgain checks that a nacked message is pushed again after its
// back-off, once for each nack, and that an unordered nack does not delay new messages.
func TestNackedMailComesAgain(t *testing.T) {
	n, c := newServer(t)
	l := c.openJSONSession()
	epoch := l.register("a")
	for range 100 {
		c.mail("a", `{"body":1}`)
	}
	l.pushedOffsets("a", 100)
	ids := make([]string, 0, 100)
	for _, m := range c.read(boxOfA + "/messages").Messages {
		ids = append(ids, m.ID)
	}
	nack := func(ids []string) {
		l.request("nack", object{"id": "a", "epoch": epoch, "ids": ids, "unordered": true}).ok(t)
	}
	nack(ids)
	c.mail("a", `{"body":"new"}`)
	if got := l.pushedOffsets("a", 1); got != "101" {
		t.Fatalf("pushed %s before the nacked messages are due", got)
	}
	n.pass(time.Second)
	l.pushedOffsets("a", 100)
	l.expectNothingPushed()
	c.mail("a", `{"body":"new"}`)
	if got := l.pushedOffsets("a", 1); got != "102" {
		t.Fatalf("pushed %s, want only the new message", got)
	}
	nack(ids[:1])
	n.pass(time.Second)
	if got := l.pushedOffsets("a", 1); got != "1" {
		t.Fatalf("pushed %s after the second nack", got)
	}
	l.expectNothingPushed()
}

func TestLostLeasesAreReported(t *testing.T) {
	n, c := newServer(t)
	l := c.openJSONSession()
	lost := func(id string, epoch uint64, cause string) {
		t.Helper()
		frame := l.nextPushed(wire.OpLost)
		certificate, _ := frame["certificate"].(map[string]any)
		if frame["id"] != id || frame["epoch"] != float64(epoch) || certificate["cause"] != cause || certificate["epoch"] != float64(epoch) {
			t.Fatalf("lost %v, want %s %d %s", frame, id, epoch, cause)
		}
	}
	evicted, replaced, left, own, again, silent := l.register("evicted"), l.register("replaced"), l.register("left"), l.register("own"), l.register("again"), l.register("silent")

	c.do("DELETE", "/v1/leases/evicted?evict=true", "").is(200)
	lost("evicted", evicted, "evicted")
	current := c.register("replaced", "").Epoch
	lost("replaced", replaced, "replaced")
	c.do("DELETE", fmt.Sprintf("/v1/leases/left?epoch=%d", left), "").is(200)
	lost("left", left, "left")

	l.request("leave", object{"id": "own", "epoch": own}).ok(t)
	newer := l.register("again")
	l.expectNothingPushed()
	l.request("leave", object{"id": "again", "epoch": again}).refused(t, wire.CodeSuperseded, "")
	l.request("heartbeat", object{"id": "replaced", "epoch": current, "seq": 1}).ok(t)
	c.do("DELETE", "/v1/leases/replaced?evict=true", "").is(200)
	lost("replaced", current, "evicted")
	c.do("DELETE", "/v1/leases/again?evict=true", "").is(200)
	lost("again", newer, "evicted")
	n.advance(12 * time.Second)
	lost("silent", silent, "expired")
	c.mail("silent", `{"body":1}`)
	l.expectNothingPushed()
}

// TestLostLeasesAmongMany checks a session with 3,000 leases that loses a third of
// them.
func TestLostLeasesAmongMany(t *testing.T) {
	n, c := newServer(t)
	l := c.openJSONSession()
	const leases = 3000
	beats := make([][]uint64, leases)
	for i := range leases {
		out := n.do(&registry.Grant{NS: "default", ID: fmt.Sprint("id-", i), TTL: 10_000})
		beats[i] = []uint64{out.Lease.Epoch, 1}
	}
	if got := l.request("heartbeats", object{"beats": beats}).ok(t); got["accepted"] != float64(leases) {
		t.Fatalf("batch %v", got)
	}
	c.mail("id-7", `{"body":1}`)
	l.pushedOffsets("id-7", 1)
	for i := 0; i < leases; i += 3 {
		n.do(&registry.Evict{NS: "default", ID: fmt.Sprint("id-", i)})
	}
	seen := map[any]bool{}
	for range leases / 3 {
		seen[l.nextPushed(wire.OpLost)["epoch"]] = true
	}
	if len(seen) != leases/3 {
		t.Fatalf("%d lost frames", len(seen))
	}
	l.expectNothingPushed()
}

// TestLostLeasesAfterCompaction checks that sessions are told of all lost leases even
// if the events with their ends are compacted. The server then checks every lease.
func TestLostLeasesAfterCompaction(t *testing.T) {
	n, c := newServer(t)
	n.do(&registry.Serve{Term: 1, ClusterID: "c1", Retention: registry.Retention{History: history.Limits{EventMax: 2}}})
	l := c.openJSONSession()
	const leases = wire.MaxSessionLeases
	beats, evictions := make([][]uint64, leases), make([]registry.Command, leases)
	for i := range leases {
		id := fmt.Sprint("id-", i)
		beats[i] = []uint64{n.do(&registry.Grant{NS: "default", ID: id, TTL: 10_000}).Lease.Epoch, 1}
		evictions[i] = &registry.Evict{NS: "default", ID: id}
	}
	l.request("heartbeats", object{"beats": beats}).ok(t)
	last := fmt.Sprint("id-", leases-1)
	c.mail(last, `{"body":"the last lease of the batch is the session's"}`)
	l.pushedOffsets(last, 1)
	l.request("register", object{"id": "one-more"}).refused(t, wire.CodeOverloaded, "")
	n.Mu.Lock()
	n.apply(evictions...)
	n.Mu.Unlock()
	seen := map[any]bool{}
	for range leases {
		seen[l.nextPushed(wire.OpLost)["id"]] = true
	}
	if len(seen) != leases {
		t.Fatalf("%d lost frames", len(seen))
	}
	l.expectNothingPushed()
}

func TestSessionWatches(t *testing.T) {
	for _, protocol := range []string{wire.SessionJSON, wire.SessionCBOR} {
		t.Run(protocol, func(t *testing.T) { testSessionWatches(t, protocol) })
	}
}

func testSessionWatches(t *testing.T, protocol string) {
	_, c := newServer(t)
	before := c.register("web-1", `{"service":"web","tags":["v2"]}`)
	c.register("db-1", `{"service":"db"}`)
	l := c.openSession(protocol)
	event := func(rid any, kind, id string) object {
		t.Helper()
		frame := l.nextPushed(wire.OpEvent)
		e := object(frame["event"].(map[string]any))
		if frame["rid"] != rid || e["type"] != kind || id != "" && e["id"] != id {
			t.Fatalf("event %v, want %v %s %s", frame, rid, kind, id)
		}
		return e
	}
	l.send(object{"op": "watch", "rid": "w", "service": "web"})
	if r := l.awaitAnswer("w").ok(t); r["revision"] != 2.0 {
		t.Errorf("opened %v", r)
	}
	part := event("w", "snapshot", "")
	if leases := part["leases"].([]any); len(leases) != 1 || part["more"] != false || part["revision"] != 2.0 {
		t.Errorf("snapshot %v", part)
	}
	l.send(object{"op": "watch", "rid": 7.5, "after": 0, "tag": []string{"v2"}})
	l.awaitAnswer(7.5).ok(t)
	event(7.5, "registered", "web-1")
	l.send(object{"op": "watch", "rid": "one", "after": 2, "id": "db-1", "tag": "x"})
	l.awaitAnswer("one").ok(t)

	c.do("PATCH", "/v1/leases/web-1", fmt.Sprintf(`{"epoch":%d,"tags":[]}`, before.Epoch)).is(200)
	got := map[any]object{}
	for range 2 {
		frame := l.nextPushed(wire.OpEvent)
		got[frame["rid"]] = frame["event"].(map[string]any)
	}
	if e := got["w"]; e["type"] != "updated" || e["leaves_filter"] != nil {
		t.Errorf("event %v", e)
	}
	if e := got[7.5]; e["type"] != "updated" || e["leaves_filter"] != true {
		t.Errorf("event %v", e)
	}

	l.send(object{"op": "heartbeat", "rid": "w", "id": "web-1", "epoch": before.Epoch, "seq": 1})
	l.nextFrame().refused(t, wire.CodeInvalidRequest, "rid")
	l.request("unwatch", object{"watch": "w"}).ok(t)
	l.request("unwatch", object{"watch": "w"}).refused(t, wire.CodeInvalidRequest, "watch")
	c.register("web-2", `{"service":"web","tags":["v2"]}`)
	event(7.5, "registered", "web-2")
	l.expectNothingPushed()
	l.send(object{"op": "heartbeat", "rid": "w", "id": "web-1", "epoch": before.Epoch, "seq": 1})
	l.awaitAnswer("w").ok(t)
	for i := range wire.MaxSessionWatches - 2 {
		l.request("watch", object{"after": 0, "id": fmt.Sprint("nobody-", i)}).ok(t)
	}
	l.request("watch", object{"after": 0}).refused(t, wire.CodeOverloaded, "")
	l.expectNothingPushed()
}

// TestSessionRefusesCompactedWatch checks that a watch from a compacted revision is
// refused as over HTTP, and that the session goes on.
func TestSessionRefusesCompactedWatch(t *testing.T) {
	n, c := newServer(t)
	n.do(&registry.Serve{Term: 1, ClusterID: "c1", Retention: registry.Retention{History: history.Limits{EventMax: 2}}})
	for i := range 10 {
		c.register(fmt.Sprint("id-", i), "")
	}
	l := c.openJSONSession()
	l.send(object{"op": "watch", "rid": "w", "after": 1})
	if p := l.awaitAnswer("w").refused(t, wire.CodeCompacted, ""); p["oldest_revision"] != 9.0 {
		t.Errorf("problem %v", p)
	}
	l.send(object{"op": "watch", "rid": "w", "after": 9})
	l.awaitAnswer("w").ok(t)
	l.nextPushed(wire.OpEvent)
	l.request("watch", object{"after": 99}).refused(t, wire.CodeCompacted, "")
}

// TestDraining checks that a server which closes tells the client, answers the requests
// in flight, and closes the session.
func TestDraining(t *testing.T) {
	n, c := newServer(t)
	l := c.openJSONSession()
	epoch := l.register("a")
	n.gate = make(chan struct{})
	l.send(object{"op": "heartbeat", "rid": "last", "id": "a", "epoch": epoch, "seq": 1})
	eventually(t, time.Minute, "the heartbeat has arrived", func() bool { return n.beats.Load() == 1 })
	closed := make(chan error, 1)
	go func() { closed <- c.api.Close(context.Background()) }()
	l.nextPushed(wire.OpDraining)
	l.send(object{"op": "heartbeat", "rid": "too late", "id": "a", "epoch": epoch, "seq": 2})
	close(n.gate)
	l.awaitAnswer("last").ok(t)
	l.expectClose(websocket.CloseGoingAway)
	if err := <-closed; err != nil {
		t.Error(err)
	}
	if lease := into[wire.Lease](c.do("GET", "/v1/leases/a", "")); lease.State != "alive" || lease.Seq != 1 {
		t.Errorf("lease %+v", lease)
	}
	c.do("GET", "/v1/session", "", header("Connection", "Upgrade"), header("Upgrade", "websocket"), header("Sec-WebSocket-Version", "13"),
		header("Sec-WebSocket-Key", "AAAAAAAAAAAAAAAAAAAAAA=="), header("Sec-WebSocket-Protocol", wire.SessionJSON)).refuses(wire.CodeOverloaded)
}

// TestSlowSessionDoesNotDelayOtherConnections checks that connections which renew over
// HTTP close at once, however long a session takes to close.
func TestSlowSessionDoesNotDelayOtherConnections(t *testing.T) {
	n, c := newServer(t)
	l := c.openJSONSession()
	epoch, g := l.register("a"), c.register("b", "")
	conn := c.dial(time.Minute)
	in := bufio.NewReader(conn)
	body := fmt.Sprintf(`{"epoch":%d,"seq":1}`, g.Epoch)
	fmt.Fprintf(conn, "POST /v1/leases/b/heartbeat HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
	if resp, err := http.ReadResponse(in, nil); err != nil || resp.StatusCode != 200 {
		t.Fatal(resp, err)
	} else if _, err := io.Copy(io.Discard, resp.Body); err != nil {
		t.Fatal(err)
	}
	n.gate = make(chan struct{})
	l.send(object{"op": "heartbeat", "rid": "last", "id": "a", "epoch": epoch, "seq": 1})
	eventually(t, time.Minute, "the second heartbeat has arrived", func() bool { return n.beats.Load() == 2 })
	closed := make(chan error, 1)
	go func() { closed <- c.api.Close(context.Background()) }()
	if _, err := in.ReadByte(); !errors.Is(err, io.EOF) {
		t.Errorf("the connection of a loop: %v", err)
	}
	close(n.gate)
	l.awaitAnswer("last").ok(t) // so the session was still open until now
	if err := <-closed; err != nil {
		t.Error(err)
	}
}

// TestWatchMayBeClosedAtOnce checks a client that closes a watch as soon as it is
// answered, when the watch may not have pushed an event yet.
func TestWatchMayBeClosedAtOnce(t *testing.T) {
	_, c := newServer(t)
	l := c.openJSONSession()
	for i := range 300 {
		rid := fmt.Sprint("w", i%2)
		l.send(object{"op": "watch", "rid": rid})
		l.awaitAnswer(rid).ok(t)
		l.request("unwatch", object{"watch": rid}).ok(t)
	}
}

// TestUnwatchNamesItsWatch checks that an unwatch may name its watch in the member
// watch or id, or by coming under the watch's own rid.
func TestUnwatchNamesItsWatch(t *testing.T) {
	_, c := newServer(t)
	l := c.openJSONSession()
	for _, frame := range []object{{"rid": 1, "watch": "w"}, {"rid": 2, "id": "w"}, {"rid": "w"}, {"rid": "w", "id": "w"}, {"rid": "w", "ns": "default"}} {
		l.send(object{"op": "watch", "rid": "w", "after": 0})
		l.awaitAnswer("w").ok(t)
		l.send(object{"op": "watch", "rid": "other", "after": 0})
		l.awaitAnswer("other").ok(t)
		l.send(object{"op": "unwatch", "rid": "w", "watch": "other"})
		l.nextFrame().refused(t, wire.CodeInvalidRequest, "rid")
		l.request("unwatch", object{"watch": "w", "id": "other"}).refused(t, wire.CodeInvalidRequest, "id")
		frame["op"] = "unwatch"
		l.send(frame)
		l.nextFrame().ok(t)
		l.send(frame)
		l.nextFrame().refused(t, wire.CodeInvalidRequest, "watch")
		l.request("unwatch", object{"id": "other"}).ok(t)
	}
	c.register("a", "")
	l.expectNothingPushed()
}

// TestSessionWhenTheNodeFails checks that a message that cannot be read closes the
// session, with the reason in the log only, and that other errors of the node are
// answered.
func TestSessionWhenTheNodeFails(t *testing.T) {
	var log bytes.Buffer
	n := newNode()
	c := serve(t, api.Config{Node: n, Logger: slog.New(slog.NewTextHandler(&log, nil))})
	l := c.openJSONSession()
	n.missing = 1
	c.mail("a", `{"body":1}`)
	l.send(object{"op": "register", "rid": 1, "id": "a"})
	l.expectClose(websocket.CloseInternalServerErr)
	if !strings.Contains(log.String(), "has no body") {
		t.Errorf("log %s", log.String())
	}
	l = c.openJSONSession()
	n.fail = errors.New("secret cause")
	if p := l.request("register", object{"id": "a"}).refused(t, wire.CodeInternal, ""); strings.Contains(fmt.Sprint(p), "secret") {
		t.Errorf("problem %v", p)
	}
	n.fail = fmt.Errorf("%w: cut off", api.ErrNoLeader)
	l.request("heartbeat", object{"id": "a", "epoch": 1, "seq": 1}).refused(t, wire.CodeNoLeader, "")
	l.request("heartbeats", object{"beats": [][]uint64{{1, 1}}}).refused(t, wire.CodeNoLeader, "")
	n.fail, n.panics = nil, true
	l.request("register", object{"id": "a"}).refused(t, wire.CodeInternal, "")
}

func TestSessionMetrics(t *testing.T) {
	_, c := newServer(t)
	l := c.openJSONSession()
	l.register("a")
	c.mail("a", `{"body":1}`)
	l.pushedOffsets("a", 1)
	for _, line := range []string{
		"rollcall_sessions 1", `rollcall_session_frames_total{direction="in"} 1`, `rollcall_session_frames_total{direction="out"} 2`,
		"rollcall_session_messages_total 1", "rollcall_session_cut_off_total 0",
	} {
		eventually(t, time.Minute, "the metrics have "+line, func() bool { // a frame is counted after it is written
			return strings.Contains(string(c.do("GET", "/metrics", "").is(200).body), line+"\n")
		})
	}
}

// laggingNode is a follower: the leader applies its renewals, while its own replica may
// be older.
type laggingNode struct {
	*node
	old  *registry.Replica
	lags atomic.Bool
}

func (l *laggingNode) View(f func(*registry.Replica, time.Duration)) {
	if l.lags.Load() {
		f(l.old, 0)
		return
	}
	l.node.View(f)
}

// TestUnappliedLeaseIsNotLost checks a session that renews a lease on a node whose
// replica has not applied the grant yet. The lease is not reported as lost before it
// has ended.
func TestUnappliedLeaseIsNotLost(t *testing.T) {
	n := &laggingNode{node: newNode(), old: registry.NewReplica("n1")}
	c := serve(t, api.Config{Node: n})
	n.run(t)
	l := c.openJSONSession()
	l.expectNothingPushed() // by now the server follows the events
	epoch := n.do(&registry.Grant{NS: wire.DefaultNS, ID: "a", TTL: 10_000}).Lease.Epoch
	n.lags.Store(true)
	l.request("heartbeat", object{"id": "a", "epoch": epoch, "seq": 1}).ok(t)
	l.expectNothingPushed()
	n.lags.Store(false)
	c.mail("a", `{"body":1}`)
	if got := l.pushedOffsets("a", 1); got != "1" {
		t.Fatalf("pushed %s", got)
	}
	c.do("DELETE", fmt.Sprintf("/v1/leases/a?epoch=%d", epoch), "").is(200)
	if lost := l.nextPushed(wire.OpLost); lost["id"] != "a" || lost["certificate"] == nil {
		t.Fatalf("lost %v", lost)
	}
}
