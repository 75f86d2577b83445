package node

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/sse"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
)

// leaseClient is a client that holds one lease during a storm, and compares every answer
// with the answers before.
type leaseClient struct {
	c     *cluster
	t     *testing.T
	rnd   *rand.Rand
	id    string
	hosts []string
	ttl   time.Duration

	epoch         uint64
	seq           uint64 // of the last acknowledged renewal
	registrations int    // how often it has registered
	acked         []ack  // the acknowledged renewals of this epoch
	counts        *stormCounts
}

// ack is one acknowledged renewal.
type ack struct {
	seq       uint64
	sent, got time.Time
}

// stormCounts counts what the clients did. A storm in which they did too little proves
// nothing, and fails.
type stormCounts struct{ renewals, expired, linearizable, local, refused, sent, mailRead, pushed int }

func (s *stormCounts) add(o stormCounts) {
	s.renewals += o.renewals
	s.expired += o.expired
	s.linearizable += o.linearizable
	s.local += o.local
	s.refused += o.refused
	s.sent += o.sent
	s.mailRead += o.mailRead
	s.pushed += o.pushed
}

func (w *leaseClient) run(ctx context.Context) {
	for ctx.Err() == nil {
		if w.epoch == 0 && !w.registerLease(ctx) {
			continue
		}
		switch w.rnd.IntN(4) {
		case 0:
			w.readLinearizable()
		case 1:
			w.readLocal()
		default:
			w.renewLease(ctx)
		}
		sleep(time.Duration(100+w.rnd.IntN(300)) * time.Millisecond)
	}
}

// sendRequest sends a request to a random node. It returns false if there was no answer,
// or one after which a client tries again.
func (w *leaseClient) sendRequest(method, path string, body any, header ...string) (answer, bool) {
	began := time.Now()
	host := w.hosts[w.rnd.IntN(len(w.hosts))]
	a, err := w.c.sendRequestTo(host, method, path, body, header...)
	if took := time.Since(began); took > 2*time.Second && a.status != 0 {
		w.t.Errorf("%s %s was answered %d after %v", method, path, a.status, took)
	}
	if err != nil || a.status == http.StatusServiceUnavailable {
		w.counts.refused++
		sleep(20 * time.Millisecond)
		return a, false
	}
	return a, true
}

func (w *leaseClient) registerLease(ctx context.Context) bool {
	w.registrations++
	key := fmt.Sprint(w.id, "-", w.registrations)
	for ctx.Err() == nil {
		a, ok := w.sendRequest("PUT", "/v1/leases/"+w.id, wire.Registration{Service: "storm", TTLMS: w.ttl.Milliseconds()}, "Idempotency-Key", key)
		switch {
		case !ok:
		case a.status == 200 || a.status == 201:
			var g wire.Grant
			a.decodeInto(w.t, &g)
			w.epoch, w.seq, w.acked = g.Epoch, 0, nil
			return true
		case a.status == http.StatusGone: // it was granted and ended before the answer came
			return false
		default:
			w.t.Errorf("register %s: %d %s", w.id, a.status, a.body)
			return false
		}
	}
	return false
}

// renewLease sends the next seq until the answer is final. Any of the attempts may have
// been committed first, and only that one has extended the lease.
func (w *leaseClient) renewLease(ctx context.Context) {
	sent := time.Now()
	for ctx.Err() == nil {
		a, ok := w.sendRequest("POST", "/v1/leases/"+w.id+"/heartbeat", wire.Heartbeat{Epoch: w.epoch, Seq: w.seq + 1})
		switch {
		case !ok:
		case a.status == 200:
			w.seq++
			w.counts.renewals++
			w.acked = append(w.acked, ack{w.seq, sent, time.Now()})
			return
		case a.status == http.StatusGone:
			w.checkEnd(a)
			return
		default:
			w.t.Errorf("renewal %d of %s: %d %s", w.seq+1, w.id, a.status, a.body)
			return
		}
	}
}

// checkEnd checks the certificate of an ended lease: it ended no sooner than a TTL after
// the last acknowledged renewal, and the certificate has that renewal's seq or a later one.
func (w *leaseClient) checkEnd(a answer) {
	var p wire.Problem
	a.decodeInto(w.t, &p)
	if n := len(w.acked); n > 0 && time.Since(w.acked[n-1].sent) < w.ttl {
		w.t.Errorf("%s ended %v after its renewal was sent: %s", w.id, time.Since(w.acked[n-1].sent), a.body)
	}
	if p.Certificate == nil || p.Certificate.LastSeq < w.seq {
		w.t.Errorf("%s was acknowledged %d, and ended so: %s", w.id, w.seq, a.body)
	}
	w.counts.expired++
	w.epoch = 0
}

func (w *leaseClient) readLinearizable() {
	a, ok := w.sendRequest("GET", "/v1/leases/"+w.id+"?consistency=linearizable", nil)
	if !ok {
		return
	}
	w.counts.linearizable++
	w.checkSeesRenewal(a, w.seq, "a linearizable read")
}

// readLocal checks that an answer is no older than its staleness header says.
func (w *leaseClient) readLocal() {
	began := time.Now()
	a, ok := w.sendRequest("GET", "/v1/leases/"+w.id, nil)
	if !ok {
		return
	}
	ms, err := strconv.ParseUint(a.header.Get(wire.HeaderStaleness), 10, 64)
	if err != nil {
		w.t.Errorf("staleness: %v", err)
	}
	if ms == wire.Unknown {
		return
	}
	w.counts.local++
	asOf := began.Add(-time.Duration(ms+1) * time.Millisecond)
	var seen uint64
	for _, k := range w.acked {
		if k.got.Before(asOf) {
			seen = k.seq
		}
	}
	if seen > 0 {
		w.checkSeesRenewal(a, seen, fmt.Sprintf("a local read that is %d ms old", ms))
	}
}

// checkSeesRenewal checks that an answer includes a renewal of this epoch.
func (w *leaseClient) checkSeesRenewal(a answer, seq uint64, what string) {
	if a.status != 200 {
		w.t.Errorf("%s of %s: %d %s", what, w.id, a.status, a.body)
		return
	}
	var l wire.Lease
	a.decodeInto(w.t, &l)
	switch {
	case l.Epoch == w.epoch && l.Certificate == nil && l.Seq >= seq:
	case l.Certificate != nil && l.Certificate.Epoch == w.epoch && l.Certificate.LastSeq >= seq:
	default:
		w.t.Errorf("%s of %s does not see seq %d of epoch %d: %s", what, w.id, seq, w.epoch, strings.TrimSpace(string(a.body)))
	}
}

// watchClient watches during a storm, each time on a random node, by streams and by long
// polls, and collects the events.
type watchClient struct {
	*leaseClient
	filter string // query of the watch
	after  uint64
	seen   []uint64 // revisions of the events
}

func (o *watchClient) run(ctx context.Context) {
	for ctx.Err() == nil {
		o.watchOnce(ctx)
		sleep(time.Duration(o.rnd.IntN(100)) * time.Millisecond)
	}
}

func (o *watchClient) watchOnce(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, time.Duration(200+o.rnd.IntN(4000))*time.Millisecond)
	defer cancel()
	url := "http://" + o.hosts[o.rnd.IntN(len(o.hosts))] + ":7700/v1/watch?" + o.filter
	streamed := o.rnd.IntN(3) > 0
	if !streamed {
		url += fmt.Sprintf("&after=%d&wait_ms=%d", o.after, o.rnd.IntN(2000))
	}
	req, err := http.NewRequestWithContext(ctx, "GET", url, nil)
	if err != nil {
		o.t.Fatal(err)
	}
	if streamed {
		req.Header.Set("Accept", wire.TypeEvents)
		req.Header.Set("Last-Event-ID", fmt.Sprint(o.after))
	}
	resp, err := o.c.client.Do(req)
	if err != nil {
		return
	}
	defer resp.Body.Close()
	switch {
	case resp.StatusCode == http.StatusServiceUnavailable:
	case resp.StatusCode != http.StatusOK:
		body, _ := io.ReadAll(resp.Body)
		o.t.Errorf("watch after %d: %d %s", o.after, resp.StatusCode, body)
	case streamed:
		o.readStream(resp.Body)
	default:
		o.readPoll(resp.Body)
	}
}

// readPoll reads the answer to a long poll. It ignores an answer that is cut off.
func (o *watchClient) readPoll(body io.Reader) {
	var page struct {
		Events []json.RawMessage `json:"events"`
		Next   uint64            `json:"next"`
	}
	if json.NewDecoder(body).Decode(&page) != nil {
		return
	}
	for _, e := range page.Events {
		o.addEvent(e)
	}
	o.setPosition(page.Next)
}

// readStream reads events until the connection breaks.
func (o *watchClient) readStream(body io.Reader) {
	events := sse.NewReader(body, 1<<20)
	for e, err := events.Next(); err == nil; e, err = events.Next() {
		o.addEvent(e.Data)
	}
}

func (o *watchClient) addEvent(data []byte) {
	var e wire.Event
	if err := json.Unmarshal(data, &e); err != nil {
		o.t.Errorf("event %s: %v", data, err)
		return
	}
	if e.Type == wire.EventBookmark {
		o.setPosition(e.Revision)
		return
	}
	if e.Revision <= o.after {
		o.t.Errorf("revision %d came after %d", e.Revision, o.after)
	}
	o.after = e.Revision
	o.seen = append(o.seen, e.Revision)
}

func (o *watchClient) setPosition(revision uint64) {
	if revision < o.after {
		o.t.Errorf("a watch that stood at %d was put back to %d", o.after, revision)
	}
	o.after = revision
}

// finish watches until the newest revision, and compares the events that it got with all
// events of the cluster.
func (o *watchClient) finish(c *cluster) {
	var all []history.Event
	var end uint64
	kept := false
	c.awaitLeader().View(func(r *registry.Replica, _ time.Duration) {
		all, kept = r.History().EventsAfter(0, 1<<20)
		end = r.Revision()
	})
	for range 1000 {
		if o.after >= end {
			break
		}
		o.watchOnce(c.t.Context())
	}
	var want []uint64
	for i := range all {
		if o.filter != "id=witness-0" || all[i].ID == "witness-0" {
			want = append(want, all[i].Revision)
		}
	}
	seen := o.seen
	if n := len(want); n < len(seen) {
		seen = seen[:n] // the others have happened since
	}
	if !kept || len(want) == 0 || !slices.Equal(seen, want) {
		c.t.Errorf("a watch of %q saw %v, want %v", o.filter, seen, want)
	}
}
