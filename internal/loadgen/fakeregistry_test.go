package loadgen

import (
	"encoding/binary"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// fakeRegistry keeps leases, ends silent ones, and serves events, as far as the
// scenarios need it. Tests set its functions to make it break a promise. Requests for
// other paths go to mail.
type fakeRegistry struct {
	mu       sync.Mutex // guards all below
	revision uint64
	byID     map[string]*fakeLease
	byEpoch  map[uint64]*fakeLease
	events   []wire.Event
	asked    map[string]int // requests by path
	watched  bool           // there has been a watch
	mail     *fakeMailboxes
	figures  func(n int) string // returns the nth response of /metrics

	refuse func(r *http.Request) *wire.Problem
	decide func(l *fakeLease, age time.Duration) string // decides about a silent lease: "" lets it live; otherwise "expired" or "held"
	page   func(n int, p *wire.AlivePage)               // changes the nth list
	show   func(l *wire.Lease)                          // changes the response about one lease
}

type fakeLease struct {
	wire.Lease
	renewed time.Time
}

func newFakeRegistry() *fakeRegistry {
	return &fakeRegistry{
		byID: make(map[string]*fakeLease), byEpoch: make(map[uint64]*fakeLease), asked: make(map[string]int),
		mail: newFakePost(), decide: expireAfterTTL, page: func(int, *wire.AlivePage) {}, show: func(*wire.Lease) {},
		figures: func(int) string { return "process_start_time_seconds 1\ngo_goroutines 100\n" },
	}
}

// expireAfterTTL ends a lease when its TTL is over, as a right registry does.
func expireAfterTTL(l *fakeLease, age time.Duration) string {
	if age > time.Duration(l.TTLMS)*time.Millisecond {
		return "expired"
	}
	return ""
}

func (f *fakeRegistry) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if r.URL.Path == wire.PathWatch {
		f.serveWatch(w, r)
		return
	}
	if strings.HasPrefix(r.URL.Path, wire.PathMailboxes) {
		f.mail.ServeHTTP(w, r)
		return
	}

	// A long response waits for the network. If it held f.mu meanwhile, the next request
	// would block on the mutex, and that stops the clock of the bubble.
	response := httptest.NewRecorder()
	f.serveLocked(response, r)
	maps.Copy(w.Header(), response.Header())
	w.WriteHeader(response.Code)
	_, _ = response.Body.WriteTo(w)
}

func (f *fakeRegistry) serveLocked(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.asked[r.URL.Path]++
	f.decideLeases()
	if f.refuse != nil {
		if p := f.refuse(r); p != nil {
			respond(w, p.Status, p)
			return
		}
	}
	switch id := strings.TrimPrefix(r.URL.Path, wire.PathLeases+"/"); {
	case r.URL.Path == wire.PathMetrics:
		fmt.Fprint(w, f.figures(f.asked[wire.PathMetrics]))
	case r.URL.Path == wire.PathAlive:
		f.serveList(w, r)
	case r.URL.Path == wire.PathHeartbeats:
		f.serveBatch(w, r)
	case strings.HasSuffix(id, "/heartbeat"):
		f.serveHeartbeat(w, r)
	case r.Method == http.MethodPut:
		f.serveGrant(w, r, id)
	case r.Method == http.MethodGet && f.byID[id] != nil:
		l := f.byID[id].Lease
		f.show(&l)
		respond(w, 200, l)
	case r.Method == http.MethodDelete && f.byID[id] != nil:
		f.endLease(f.byID[id], "left")
		respond(w, 200, f.byID[id].Certificate)
	default:
		respond(w, 404, wire.NewProblem(wire.CodeLeaseNotFound, ""))
	}
}

func (f *fakeRegistry) serveGrant(w http.ResponseWriter, r *http.Request, id string) {
	var reg wire.Registration
	if err := json.NewDecoder(r.Body).Decode(&reg); err != nil {
		respond(w, 400, wire.NewProblem(wire.CodeInvalidRequest, err.Error()))
		return
	}
	f.revision++
	l := &fakeLease{renewed: time.Now(), Lease: wire.Lease{
		ID: id, Service: reg.Service, Address: reg.Address, Tags: reg.Tags, Meta: reg.Meta, State: "alive", Epoch: f.revision, TTLMS: reg.TTLMS,
	}}
	if old := f.byID[id]; old != nil {
		delete(f.byEpoch, old.Epoch)
	}
	f.byID[id], f.byEpoch[l.Epoch] = l, l
	f.addEvent("registered", l)
	respond(w, 201, wire.Grant{Epoch: l.Epoch, Revision: f.revision})
}

// renew handles one heartbeat. The empty code means success.
func (f *fakeRegistry) renew(epoch, seq uint64) wire.Code {
	l := f.byEpoch[epoch]
	if l == nil || l.Certificate != nil {
		return wire.CodeLeaseEnded
	}
	if seq > l.Seq {
		l.Seq, l.renewed = seq, time.Now()
	}
	return ""
}

func (f *fakeRegistry) serveHeartbeat(w http.ResponseWriter, r *http.Request) {
	var b wire.Heartbeat
	_ = json.NewDecoder(r.Body).Decode(&b)
	if code := f.renew(b.Epoch, b.Seq); code != "" {
		respond(w, 410, wire.NewProblem(code, ""))
		return
	}
	respond(w, 200, wire.Renewed{Epoch: b.Epoch, Seq: b.Seq})
}

func (f *fakeRegistry) serveBatch(w http.ResponseWriter, r *http.Request) {
	body, _ := io.ReadAll(r.Body)
	result := wire.HeartbeatsResult{Rejected: []wire.RejectedBeat{}}
	for b := body; len(b) >= 16; b = b[16:] {
		epoch, seq := binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])
		if code := f.renew(epoch, seq); code != "" {
			result.Rejected = append(result.Rejected, wire.RejectedBeat{Epoch: epoch, Seq: seq, Code: code})
			continue
		}
		result.Accepted++
	}
	respond(w, 200, result)
}

// serveList responds with a page of leases. The ETag is the revision.
func (f *fakeRegistry) serveList(w http.ResponseWriter, r *http.Request) {
	tag := fmt.Sprintf(`W/"%d"`, f.revision)
	if r.Header.Get("If-None-Match") == tag {
		w.WriteHeader(http.StatusNotModified)
		return
	}
	q := r.URL.Query()
	limit, _ := strconv.Atoi(q.Get("limit"))
	p := wire.AlivePage{Revision: f.revision, Alive: []wire.Lease{}}
	var ids []string
	for id, l := range f.byID {
		if l.Certificate == nil && l.Service == q.Get("service") && id > q.Get("cursor") {
			ids = append(ids, id)
		}
	}
	slices.Sort(ids)
	for _, id := range ids[:min(len(ids), limit)] {
		p.Alive = append(p.Alive, f.byID[id].Lease)
	}
	if len(ids) > limit {
		p.NextCursor = ids[limit-1]
	}
	p.Count = len(p.Alive)
	f.page(f.asked[wire.PathAlive], &p)
	w.Header().Set("ETag", tag)
	respond(w, 200, p)
}

// decideLeases decides about all leases. f.mu is held.
func (f *fakeRegistry) decideLeases() {
	for _, l := range f.byID {
		if l.Certificate != nil {
			continue
		}
		switch verdict := f.decide(l, time.Since(l.renewed)); {
		case verdict == "expired":
			f.endLease(l, verdict)
		case verdict != "" && l.State != verdict:
			f.revision++
			l.State = verdict
			f.addEvent(verdict, l)
		}
	}
}

// endLease ends a lease. f.mu is held.
func (f *fakeRegistry) endLease(l *fakeLease, cause string) {
	if l.Certificate != nil {
		return
	}
	f.revision++
	l.State, l.Certificate = cause, &wire.Certificate{ID: l.ID, Epoch: l.Epoch, Cause: cause, OverdueMS: 7, Revision: f.revision}
	f.addEvent(cause, l)
}

// addEvent stores an event. f.mu is held.
func (f *fakeRegistry) addEvent(kind string, l *fakeLease) {
	f.events = append(f.events, wire.Event{
		Revision: f.revision, Type: kind, ID: l.ID, Service: l.Service, Epoch: l.Epoch, Certificate: l.Certificate,
	})
}

// serveWatch sends the events after a revision, or from now on. It also decides about the leases at
// intervals.
func (f *fakeRegistry) serveWatch(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	after, at := f.revision, 0
	f.watched = true
	f.mu.Unlock()
	w.Header().Set("Content-Type", wire.TypeEvents)
	if id := r.Header.Get("Last-Event-ID"); id != "" {
		after, _ = strconv.ParseUint(id, 10, 64)
	} else {
		fmt.Fprintf(w, "id: %d\nevent: snapshot\ndata: {}\n\n", after)
	}
	tick := time.NewTicker(2 * time.Millisecond)
	defer tick.Stop()
	for {
		_ = http.NewResponseController(w).Flush()
		select {
		case <-tick.C:
		case <-r.Context().Done():
			return
		}
		f.mu.Lock()
		f.decideLeases()
		fresh := slices.Clone(f.events[at:])
		at = len(f.events)
		f.mu.Unlock()
		for _, e := range fresh {
			if e.Revision > after && e.Service == r.URL.Query().Get("service") {
				data, _ := json.Marshal(e)
				fmt.Fprintf(w, "id: %d\nevent: %s\ndata: %s\n\n", e.Revision, e.Type, data)
			}
		}
	}
}

// countLiving returns the number of leases.
func (f *fakeRegistry) countLiving() (n int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	for _, l := range f.byID {
		if l.Certificate == nil {
			n++
		}
	}
	return n
}

// hasNumber says whether a lease is the nth of a cohort.
func (l *fakeLease) hasNumber(n int) bool { return strings.HasSuffix(l.ID, fmt.Sprintf("-%034d", n)) }
