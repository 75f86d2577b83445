package node

import (
	"context"
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/tools/history"
)

// sharedClients are clients that share a few leases and a mailbox, and send random
// requests for them to random nodes. They do not check the answers: the checker of the
// history does, with the requests of all clients.
type sharedClients struct {
	c       *cluster
	history *history.Recorder
	hosts   []string

	mu         sync.Mutex            // protects the fields below
	generation uint64                // number of the present set of leases and mailbox
	known      map[string]knownLease // by id
	sentIDs    []string              // ids of the messages that were sent to the present mailbox
	end        uint64                // the greatest offset seen in the present mailbox
	busy       chan struct{}         // closed while the clients send many requests
	calm       bool                  // the clients send few requests
	requests   int
}

// knownLease is the newest epoch of an id that a client has seen, and its newest seq.
type knownLease struct{ epoch, seq uint64 }

// leasesAtOnce is how many leases the clients share.
const leasesAtOnce = 3

func newSharedClients(c *cluster, hosts []string) *sharedClients {
	return &sharedClients{c: c, history: history.New(), hosts: hosts, known: make(map[string]knownLease), busy: make(chan struct{}), calm: true}
}

// chooseNewIDs lets the clients use other leases and another mailbox: the time to check
// a history grows with its length.
func (r *sharedClients) chooseNewIDs() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.generation++
	r.known, r.sentIDs, r.end = make(map[string]knownLease), nil, 0
}

// speedUp lets the clients send many requests, as while there are faults.
func (r *sharedClients) speedUp() {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.calm {
		close(r.busy)
	}
	r.calm = false
}

// slowDown lets the clients send few requests.
func (r *sharedClients) slowDown() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.calm, r.busy = true, make(chan struct{})
}

// awaitNextRequest waits until a client should send its next request.
func (r *sharedClients) awaitNextRequest(ctx context.Context, rnd *rand.Rand) {
	r.mu.Lock()
	calm, busy := r.calm, r.busy
	r.mu.Unlock()
	if !calm {
		sleep(time.Duration(50+rnd.IntN(700)) * time.Millisecond)
		return
	}
	select {
	case <-busy:
	case <-ctx.Done():
	case <-time.After(time.Duration(10+rnd.IntN(50)) * time.Second):
	}
}

// sharedClient is one of the sharedClients.
type sharedClient struct {
	*sharedClients
	number int
	rnd    *rand.Rand
	tries  int // requests that were sent
}

func (r *sharedClients) runClient(ctx context.Context, number int, rnd *rand.Rand) {
	one := &sharedClient{sharedClients: r, number: number, rnd: rnd}
	for ctx.Err() == nil {
		one.sendRandomRequest(ctx)
		r.awaitNextRequest(ctx, rnd)
	}
}

func (o *sharedClient) sendRandomRequest(ctx context.Context) {
	o.tries++
	switch n := o.rnd.IntN(100); {
	case n < 12:
		o.registerLease()
	case n < 42:
		o.renewLease(ctx)
	case n < 55:
		id := o.randomID()
		o.sendRecorded(o.history.Get(o.number, id), "GET", "/v1/leases/"+id+"?consistency=linearizable", nil, nil)
	case n < 60:
		o.listLeases()
	case n < 64:
		o.leaveLease()
	case n < 65:
		id := o.randomID()
		o.sendRecorded(o.history.Evict(o.number, id), "DELETE", "/v1/leases/"+id+"?evict=true", nil, nil)
	case n < 76:
		o.sendMessage(ctx)
	case n < 86:
		o.readMailbox()
	default:
		o.settleMessages()
	}
}

// sendRecorded sends a request to a random node and records the answer in the history.
// It returns whether the request succeeded, and whether its outcome is known.
func (o *sharedClient) sendRecorded(op *history.Op, method, path string, body, into any, header ...string) (done, answered bool) {
	a, err := o.c.sendRequestTo(o.hosts[o.rnd.IntN(len(o.hosts))], method, path, body, header...)
	o.mu.Lock()
	o.requests++
	o.mu.Unlock()
	if err != nil {
		return false, false
	}
	op.Answer(a.status, a.body)
	if a.status/100 == 2 && into != nil {
		a.decodeInto(o.c.t, into)
	}
	return a.status/100 == 2, a.status != 503
}

// randomID chooses one of the leases.
func (o *sharedClient) randomID() string { return o.leaseIDs()[o.rnd.IntN(leasesAtOnce)] }

func (o *sharedClient) leaseIDs() []string {
	o.mu.Lock()
	defer o.mu.Unlock()
	ids := make([]string, leasesAtOnce)
	for i := range ids {
		ids[i] = fmt.Sprintf("rover-%d-%d", o.generation, i)
	}
	return ids
}

func (o *sharedClient) mailbox() string {
	o.mu.Lock()
	defer o.mu.Unlock()
	return fmt.Sprintf("box-rover-%d", o.generation)
}

var ttls = []time.Duration{time.Second, 5 * time.Second, 30 * time.Second, 2 * time.Minute}

// registerLease registers an id, with or without an idempotency key. With a key it sends
// the request again if the answer was lost.
func (o *sharedClient) registerLease() {
	id, terms := o.randomID(), history.Terms{TTL: ttls[o.rnd.IntN(len(ttls))], IfAbsent: o.rnd.IntN(3) == 0}
	var header []string
	if terms.IfAbsent {
		header = append(header, "If-None-Match", "*")
	}
	if o.rnd.IntN(4) > 0 {
		terms.Key = fmt.Sprintf("%d-%d", o.number, o.tries)
		header = append(header, "Idempotency-Key", terms.Key)
	}
	for range 5 {
		var g wire.Grant
		op := o.history.Grant(o.number, id, terms)
		done, answered := o.sendRecorded(op, "PUT", "/v1/leases/"+id, wire.Registration{TTLMS: terms.TTL.Milliseconds()}, &g, header...)
		if done {
			o.rememberLease(id, knownLease{g.Epoch, g.Seq})
		}
		if answered || terms.Key == "" {
			return
		}
		sleep(time.Duration(o.rnd.IntN(400)) * time.Millisecond)
	}
}

func (o *sharedClient) rememberLease(id string, h knownLease) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if was, ok := o.known[id]; !ok || h.epoch > was.epoch || h.epoch == was.epoch && h.seq > was.seq {
		o.known[id] = h
	}
}

func (o *sharedClient) newestKnown(id string) knownLease {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.known[id]
}

// renewLease sends a heartbeat of the newest epoch that any client knows, sometimes with
// an old seq, until it is answered.
func (o *sharedClient) renewLease(ctx context.Context) {
	id := o.randomID()
	h := o.newestKnown(id)
	if h.epoch == 0 {
		return
	}
	seq := h.seq + uint64(o.rnd.IntN(3))
	if seq == 0 || o.rnd.IntN(20) == 0 {
		seq = 1
	}
	for range 5 {
		op := o.history.Renew(o.number, id, h.epoch, seq)
		done, answered := o.sendRecorded(op, "POST", "/v1/leases/"+id+"/heartbeat", wire.Heartbeat{Epoch: h.epoch, Seq: seq}, nil)
		if done {
			o.rememberLease(id, knownLease{h.epoch, seq})
		}
		if answered || ctx.Err() != nil {
			return
		}
		sleep(time.Duration(o.rnd.IntN(200)) * time.Millisecond)
	}
}

func (o *sharedClient) leaveLease() {
	id := o.randomID()
	if h := o.newestKnown(id); h.epoch > 0 {
		o.sendRecorded(o.history.Leave(o.number, id, h.epoch), "DELETE", fmt.Sprintf("/v1/leases/%s?epoch=%d", id, h.epoch), nil, nil)
	}
}

func (o *sharedClient) listLeases() {
	ids := o.leaseIDs()
	prefix := strings.TrimSuffix(ids[0], "0")
	o.sendRecorded(o.history.List(o.number, ids), "GET", "/v1/alive?consistency=linearizable&limit=1000&prefix="+prefix, nil, nil)
}

// sendMessage sends a message, up to three times until it is answered.
func (o *sharedClient) sendMessage(ctx context.Context) {
	id, box := fmt.Sprintf("%08x-0000-4000-8000-%012x", o.number, o.tries), o.mailbox()
	o.mu.Lock()
	o.sentIDs = append(o.sentIDs, id)
	o.mu.Unlock()
	for range 3 {
		_, answered := o.sendRecorded(o.history.Send(o.number, box, id, 0), "POST", "/v1/mailboxes/"+box+"/messages",
			wire.NewMessage{ID: id, Body: json.RawMessage("1")}, nil)
		if answered || ctx.Err() != nil {
			return
		}
		sleep(time.Duration(o.rnd.IntN(400)) * time.Millisecond)
	}
}

func (o *sharedClient) readMailbox() {
	box := o.mailbox()
	var page wire.MessagesPage
	o.sendRecorded(o.history.Read(o.number, box, 0, 1000), "GET", "/v1/mailboxes/"+box+"/messages?limit=1000&consistency=linearizable", nil, &page)
	o.mu.Lock()
	defer o.mu.Unlock()
	o.end = max(o.end, page.Next)
}

// randomMessages returns one to three of the newest eight messages.
func (o *sharedClient) randomMessages() []string {
	o.mu.Lock()
	defer o.mu.Unlock()
	recent := slices.Clone(o.sentIDs[max(0, len(o.sentIDs)-8):])
	o.rnd.Shuffle(len(recent), func(i, j int) { recent[i], recent[j] = recent[j], recent[i] })
	return recent[:min(len(recent), 1+o.rnd.IntN(3))]
}

// settleMessages acks, nacks or asks for the state of messages.
func (o *sharedClient) settleMessages() {
	box, ids := o.mailbox(), o.randomMessages()
	path := "/v1/mailboxes/" + box
	o.mu.Lock()
	end := o.end
	o.mu.Unlock()
	if len(ids) == 0 {
		return
	}
	switch o.rnd.IntN(5) {
	case 0:
		o.sendRecorded(o.history.Status(o.number, box, ids[0]), "GET", path+"/messages/"+ids[0]+"?consistency=linearizable", nil, nil)
	case 1:
		n := wire.Nack{IDs: ids[:1], Unordered: true}
		o.sendRecorded(o.history.Nack(o.number, box, n), "POST", path+"/nack", n, nil)
	case 2:
		if end == 0 {
			return
		}
		a := wire.Ack{UpTo: end - uint64(o.rnd.IntN(2))}
		if a.UpTo > 0 {
			o.sendRecorded(o.history.Ack(o.number, box, a), "POST", path+"/ack", a, nil)
		}
	default:
		a := wire.Ack{IDs: ids}
		o.sendRecorded(o.history.Ack(o.number, box, a), "POST", path+"/ack", a, nil)
	}
}
