// Package history records what clients asked of a cluster and what they were answered,
// and checks that all answers can be true together. For each lease and each mailbox
// there must be one order of the operations in which every answer is right, and in
// which an operation that was answered before another began comes first. This is
// linearizability, and porcupine checks it. The package sends no requests. It knows a
// cluster only by its answers.
//
// An operation begins before its request is sent and ends with the answer. An operation
// without an end, or with a time-out, a broken connection or a 5xx, stays open: it took
// effect once at any time since its beginning, or never. Operations that certainly had
// no effect are dropped: those with a 400, a 429 or a refused connection, and reads
// without an answer.
//
//	h := history.New()
//	op := h.Grant(client, "web-1", history.Terms{Key: "first", TTL: 10 * time.Second})
//	resp, err := http.DefaultClient.Do(put)
//	if err == nil { // and the body was read completely
//		op.Answer(resp.StatusCode, body)
//	}
//	…
//	err = h.Check("dist/histories", time.Minute)
//
// What must be recorded:
//
//   - every grant, renewal, leave and eviction of a recorded lease; an answer that shows
//     an unrecorded renewal is a violation;
//   - every send, ack and nack of a recorded mailbox;
//   - of the reads only those that ask for consistency=linearizable.
//
// All ids belong to one namespace, so each namespace needs a recorder of its own. The
// model does not know requeued messages.
//
// A node may send a renewal again by itself. So the answer to a client's only request
// may be "duplicate", or may say that the lease ended after that renewal.
//
// Times are limits. A lease cannot have expired before its TTL has passed since its
// grant, or the last renewal that took effect, was sent. A lease that ends late is no
// violation here. All clients must use the same clock.
package history

import (
	"cmp"
	"errors"
	"math"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// Recorder records operations. Its methods may be called from any goroutine.
type Recorder struct {
	began time.Time

	mu     sync.Mutex // guards all below
	tick   int64      // counts calls and returns, and so gives their order
	ops    []*Op
	faults []error // answers that are not valid in the API
}

// New returns a recorder without operations. Its times count from now.
func New() *Recorder { return &Recorder{began: time.Now()} }

// The return of an open operation.
const (
	never   = math.MaxInt64
	forever = time.Duration(math.MaxInt64)
)

// begin adds an operation that begins now.
func (r *Recorder) begin(o Op) *Op {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.tick++
	o.recorder, o.call, o.ret, o.until = r, r.tick, never, forever
	o.from = time.Since(r.began)
	r.ops = append(r.ops, &o)
	return &o
}

// end ends an operation. It does nothing if the operation has ended.
func (r *Recorder) end(o *Op, a answer, v verdict, fault error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if o.verdict != open {
		return
	}
	r.tick++
	o.ret, o.until = r.tick, time.Since(r.began)
	o.answer, o.verdict = a, v
	if fault != nil {
		r.faults = append(r.faults, fault)
	}
}

// Len returns how many operations were begun, and how many of them are open.
func (r *Recorder) Len() (begun, undecided int) {
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, o := range r.ops {
		if o.verdict == open {
			undecided++
		}
	}
	return len(r.ops), undecided
}

// snapshot returns copies of the operations that the checker uses, by lease and by
// mailbox, and the errors of single answers.
func (r *Recorder) snapshot() (leases, boxes map[string][]*Op, all []*Op, faults error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	leases, boxes = make(map[string][]*Op), make(map[string][]*Op)
	for _, o := range r.ops {
		if o.verdict == void || o.verdict == open && o.kind.isRead() {
			continue
		}
		for _, part := range o.parts() {
			all = append(all, part)
			if part.kind.isMail() {
				boxes[part.id] = append(boxes[part.id], part)
			} else {
				leases[part.id] = append(leases[part.id], part)
			}
		}
	}
	return leases, boxes, all, errors.Join(r.faults...)
}

// Grant begins a PUT of a lease.
func (r *Recorder) Grant(client int, id string, t Terms) *Op {
	t.TTL = cmp.Or(t.TTL, wire.DefaultTTL)
	return r.begin(Op{client: client, kind: grant, id: id, terms: t})
}

// Renew begins a heartbeat.
func (r *Recorder) Renew(client int, id string, epoch, seq uint64) *Op {
	return r.begin(Op{client: client, kind: renew, id: id, epoch: epoch, seq: seq})
}

// Leave begins a DELETE by the holder of an epoch.
func (r *Recorder) Leave(client int, id string, epoch uint64) *Op {
	return r.begin(Op{client: client, kind: leave, id: id, epoch: epoch})
}

// Evict begins a DELETE with evict=true.
func (r *Recorder) Evict(client int, id string) *Op {
	return r.begin(Op{client: client, kind: evict, id: id})
}

// Get begins a linearizable GET of a lease.
func (r *Recorder) Get(client int, id string) *Op {
	return r.begin(Op{client: client, kind: get, id: id})
}

// List begins a linearizable GET of /v1/alive. Its answer must list every lease in ids
// that lives. So the request must have no filter that excludes one, and get all of them
// in one page.
func (r *Recorder) List(client int, ids []string) *Op {
	return r.begin(Op{client: client, kind: list, list: ids})
}

// Certificate records a certificate from an event or a history. The lease ended before
// now.
func (r *Recorder) Certificate(client int, c *wire.Certificate) {
	o := r.begin(Op{client: client, kind: ending, id: c.ID, epoch: c.Epoch})
	r.end(o, answer{certificate: summarizeCertificate(c)}, decided, nil)
	r.mu.Lock()
	defer r.mu.Unlock()
	o.call, o.from = 0, 0
}

// Send begins a POST of a message with an id that the sender chose. ttl is the
// requested TTL, or 0 if the request has none.
func (r *Recorder) Send(client int, box, message string, ttl time.Duration) *Op {
	return r.begin(Op{client: client, kind: send, id: box, mail: request{ids: []string{message}, ttl: cmp.Or(ttl, wire.MessageTTL)}})
}

// Read begins a linearizable GET of a mailbox's messages that does not wait for any.
// limit is 0 if the request has none.
func (r *Recorder) Read(client int, box string, after uint64, limit int) *Op {
	return r.begin(Op{client: client, kind: read, id: box, mail: request{after: after, limit: cmp.Or(limit, wire.DefaultLimit)}})
}

// Ack begins a POST of an ack.
func (r *Recorder) Ack(client int, box string, a wire.Ack) *Op {
	return r.begin(Op{client: client, kind: ack, id: box, mail: request{ids: a.IDs, upTo: a.UpTo}})
}

// Nack begins a POST of a nack.
func (r *Recorder) Nack(client int, box string, n wire.Nack) *Op {
	return r.begin(Op{client: client, kind: nack, id: box, mail: request{ids: n.IDs, attempt: n.Attempt}})
}

// Status begins a linearizable GET of one message.
func (r *Recorder) Status(client int, box, message string) *Op {
	return r.begin(Op{client: client, kind: status, id: box, mail: request{ids: []string{message}}})
}

// Op is one operation of a client. It is open until Answer or Drop is called.
type Op struct {
	recorder *Recorder
	client   int
	kind     kind
	id       string // of the lease or the mailbox

	call, ret   int64         // ticks, which give the order of calls and returns
	from, until time.Duration // times of the call and the return

	// The request.
	terms Terms
	epoch uint64
	seq   uint64
	list  []string // ids that a list must contain if they live
	mail  request

	verdict verdict
	answer  answer
}

// Terms are the terms of a grant.
type Terms struct {
	Key      string        // idempotency key; "" for none
	TTL      time.Duration // requested TTL; 0 for the default
	IfAbsent bool          // the request has If-None-Match: *
}

// request holds what an operation on a mailbox asks for.
type request struct {
	ids  []string
	ttl  time.Duration
	upTo uint64
	// givenBack says that an ack up to an offset also ends nacked messages. That is so
	// in a cluster of rules level 0.
	givenBack bool
	after     uint64
	limit     int
	attempt   uint32

	slots []int // indexes of ids in the mailbox; newMailboxModel sets them
}

// kind says what an operation does.
type kind uint8

const (
	grant kind = iota
	renew
	leave
	evict
	get
	list
	ending // a certificate from an event
	send
	read
	ack
	nack
	status
)

var kindNames = [...]string{
	grant: "grant", renew: "renew", leave: "leave", evict: "evict", get: "get", list: "list", ending: "event",
	send: "send", read: "read", ack: "ack", nack: "nack", status: "status",
}

func (k kind) String() string { return kindNames[k] }

func (k kind) isMail() bool { return k >= send }

func (k kind) isRead() bool { return k == get || k == list || k == read || k == status }

// verdict says what is known about an operation.
type verdict uint8

const (
	open    verdict = iota // it may have taken effect, or may do so later
	decided                // it took effect as the answer says
	void                   // it had no effect, and its answer says nothing
)

// answer holds an answer. Members that this kind of operation does not have are zero.
type answer struct {
	code        wire.Code // "" if the operation succeeded
	duplicate   bool
	fresh       bool   // the revision is that of the answer's own time
	revision    uint64 // of the answer, or 0
	holding            // of a grant, or of the living lease that a read shows; zero: there is none
	replaced    uint64
	current     uint64 // current epoch or seq that a conflict names
	certificate *certificate
	listed      map[string]holding // the living leases of a list, by id
	mail        mailAnswer
}

// holding is the epoch and the last seq of a living lease.
type holding struct{ epoch, seq uint64 }

// certificate holds the members of a certificate that the model uses.
type certificate struct {
	epoch, seq, revision uint64
	cause                string
}

// mailAnswer holds the answer to an operation on a mailbox.
type mailAnswer struct {
	offset                uint64
	state                 string
	attempts              uint32
	done, dead            int // messages that were acked or nacked, and how many of the nacked ones died
	pending               int
	messages              []message
	gapFrom, gapTo, until uint64 // the page holds all messages up to the offset until
}

// message is a message on a page.
type message struct {
	id       string
	slot     int // index in the mailbox; newMailboxModel sets it
	offset   uint64
	attempts uint32
}

// shownMessages returns the messages that a successful answer shows, with their offsets.
func (o *Op) shownMessages() []message {
	switch {
	case o.verdict != decided || o.answer.code != "":
		return nil
	case o.kind == send || o.kind == status:
		return []message{{id: o.mail.ids[0], offset: o.answer.mail.offset}}
	}
	return o.answer.mail.messages
}

// parts returns a copy of the operation for each lease or mailbox that it is about.
func (o *Op) parts() []*Op {
	if o.kind != list {
		return []*Op{new(*o)}
	}
	parts := make([]*Op, len(o.list))
	for i, id := range o.list {
		part := new(*o)
		part.id, part.list, part.answer.listed = id, nil, nil
		part.answer.holding = o.answer.listed[id]
		parts[i] = part
	}
	return parts
}
