//go:build linux

package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/tools/history"
)

// fleet holds all clients of a run. A fault cuts nodes off from each other, and
// sometimes from the clients. The clients do not know of the faults. They report broken
// promises to the ledger.
type fleet struct {
	*caller
	nodes   []string // base URLs of the nodes
	history *history.Recorder
	clock   *stallClock
	unrest  *unrest
	cancel  context.CancelFunc
	running sync.WaitGroup

	holders    []*holder
	silents    *silentLeases
	mailboxes  []*mailbox
	watchers   []*watcher
	record     *eventRecord
	lastNumber int // the last number that newClientNumber returned
}

// Numbers of clients of each kind.
const (
	holderCount   = 40
	sdkLeaseCount = 6
	flapperCount  = 6
	mailboxCount  = 3
	readerCount   = 3
)

// retryEvery is how long a client waits before it tries the next node.
const retryEvery = 60 * time.Millisecond

// newFleet returns a fleet whose watchers begin after the given revision.
func newFleet(l *ledger, nodes []string, revision uint64) *fleet {
	f := &fleet{caller: newCaller(l), nodes: nodes, history: history.New(), clock: new(stallClock), unrest: new(unrest)}
	f.record = &eventRecord{upTo: revision, ends: make(map[uint64]wire.Event)}
	for i := range holderCount {
		f.holders = append(f.holders, newHolder(f, i))
	}
	f.silents = &silentLeases{fleet: f}
	for i := range mailboxCount {
		f.mailboxes = append(f.mailboxes, newMailbox(f, i))
	}
	f.watchers = newWatchers(f, revision)
	return f
}

// newClientNumber returns the number of a client in the recorded history.
func (f *fleet) newClientNumber() int {
	f.lastNumber++
	return f.lastNumber
}

// start starts all clients. stop ends them and waits.
func (f *fleet) start(ctx context.Context) {
	ctx, f.cancel = context.WithCancel(ctx)
	start := func(run func(context.Context)) { f.running.Go(func() { run(ctx) }) }
	startWith := func(run func(context.Context, int), number int) { f.running.Go(func() { run(ctx, number) }) }
	start(f.clock.run)
	start(f.monitorLeader)
	start(f.silents.run)
	for _, h := range f.holders {
		start(h.run)
	}
	for i := range sdkLeaseCount {
		startWith(f.keepSDKLease, i)
	}
	for i := range flapperCount {
		start(newFlapper(f, i).run)
	}
	for _, b := range f.mailboxes {
		startWith(b.sendMail, f.newClientNumber())
		startWith(b.readMail, f.newClientNumber())
	}
	for range readerCount {
		startWith(f.readHeldLeases, f.newClientNumber())
	}
	for _, w := range f.watchers {
		start(w.run)
	}
}

func (f *fleet) stop() {
	f.cancel()
	f.running.Wait()
	f.web.CloseIdleConnections()
}

// randomNode returns the base URL of a node.
func (f *fleet) randomNode() string { return f.nodes[rand.IntN(len(f.nodes))] }

// askUntilAnswered tries one node after the other until an answer settles the request.
// It also returns when the first attempt was sent.
func (f *fleet) askUntilAnswered(ctx context.Context, r request) (a answer, first time.Time) {
	first = time.Now()
	for at := rand.IntN(len(f.nodes)); ctx.Err() == nil; at++ {
		if a = f.ask(ctx, f.nodes[at%len(f.nodes)], r); !a.isUnsettled() {
			return a, first
		}
		backoff.Sleep(ctx, retryEvery)
	}
	return answer{err: ctx.Err()}, first
}

// grant registers a lease and repeats the request until it is settled. It returns the
// grant, or nil, with the times of the first attempt and of the response.
func (f *fleet) grant(ctx context.Context, client int, id, key string, reg wire.Registration, within time.Duration) (g *wire.Grant, first, got time.Time) {
	terms := history.Terms{Key: key, TTL: time.Duration(reg.TTLMS) * time.Millisecond}
	a, first := f.askUntilAnswered(ctx, request{
		method: http.MethodPut, path: wire.PathLeases + "/" + id, body: reg, key: key, within: within,
		record: func() *history.Op { return f.history.Grant(client, id, terms) },
	})
	if !a.isOK() || a.decode(&g) != nil {
		g = nil
	}
	return g, first, a.got
}

// heartbeat returns the request that renews a lease.
func (f *fleet) heartbeat(client int, id string, epoch, seq uint64, within time.Duration) request {
	return request{
		method: http.MethodPost, path: wire.PathLeases + "/" + id + "/heartbeat", body: wire.Heartbeat{Epoch: epoch, Seq: seq}, within: within,
		record: func() *history.Op { return f.history.Renew(client, id, epoch, seq) },
	}
}

func get(path string, within time.Duration) request {
	return request{method: http.MethodGet, path: path, within: within}
}

// answer is a node's answer to a request. Its status is 0 if there was none in time.
type answer struct {
	status    int
	header    http.Header
	body      []byte
	err       error
	sent, got time.Time
}

func (a *answer) isOK() bool { return a.status/100 == 2 }

// isUnsettled says that the request must be tried again: it got no answer, so that it
// may have taken effect or not, or the node could not serve it.
func (a *answer) isUnsettled() bool { return a.status == 0 || a.status/100 == 5 || a.status == 429 }

// neverArrived says that the request certainly did not reach a node.
func (a *answer) neverArrived() bool {
	return errors.Is(a.err, syscall.ECONNREFUSED) || errors.Is(a.err, syscall.EHOSTUNREACH)
}

func (a *answer) decode(v any) error { return json.Unmarshal(a.body, v) }

// request is one request to one node.
type request struct {
	method, path string
	body         any
	key          string // value of the header Idempotency-Key
	within       time.Duration
	record       func() *history.Op // begins an operation of the history for each attempt; nil: none
}

// maxAnswer is how much of an answer's body is read, in bytes. Backups are the largest.
const maxAnswer = 256 << 20

// caller sends requests to nodes. All clients share it.
type caller struct {
	web    *http.Client
	ledger *ledger
}

func newCaller(l *ledger) *caller {
	dial := &net.Dialer{Timeout: time.Second}
	return &caller{ledger: l, web: &http.Client{
		Transport:     &http.Transport{MaxIdleConnsPerHost: 128, IdleConnTimeout: time.Minute, DialContext: dial.DialContext},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

// ask sends a request to a node and reads the complete answer.
func (c *caller) ask(ctx context.Context, node string, r request) answer {
	ctx, cancel := context.WithTimeout(ctx, r.within)
	defer cancel()
	var op *history.Op
	if r.record != nil {
		op = r.record()
	}
	a := answer{sent: time.Now()}
	a.err = c.exchange(ctx, node, r, &a)
	a.got = time.Now()
	switch {
	case op == nil:
	case a.status != 0:
		op.Answer(a.status, a.body)
	case a.neverArrived():
		op.Drop()
	}
	if a.status == http.StatusBadRequest {
		c.ledger.addFinding(refused, "%s %s: %s", r.method, r.path, a.describe())
	}
	c.ledger.countAnswer(&a, r.method != http.MethodGet)
	return a
}

// getJSON fails unless a GET succeeds, and decodes the response unless out is nil.
func (c *caller) getJSON(ctx context.Context, node, path string, within time.Duration, out any) error {
	a := c.ask(ctx, node, get(path, within))
	switch {
	case !a.isOK():
		return errors.New(a.describe())
	case out == nil:
		return nil
	}
	return a.decode(out)
}

// exchange sends a request, and stores the response in a if it arrives completely.
func (c *caller) exchange(ctx context.Context, node string, r request, a *answer) error {
	var body bytes.Buffer
	header := make(http.Header)
	if r.body != nil {
		header.Set("Content-Type", wire.TypeJSON)
		if err := json.NewEncoder(&body).Encode(r.body); err != nil {
			return err
		}
	}
	if r.key != "" {
		header.Set("Idempotency-Key", r.key)
	}
	req, err := http.NewRequestWithContext(ctx, r.method, node+r.path, &body)
	if err != nil {
		return err
	}
	req.Header = header
	res, err := c.web.Do(req)
	if err != nil {
		return err
	}
	defer res.Body.Close()
	if a.body, err = io.ReadAll(io.LimitReader(res.Body, maxAnswer)); err == nil {
		a.status, a.header = res.StatusCode, res.Header
	}
	return err
}

// describe returns the status and the body, or the error, for a report.
func (a *answer) describe() string {
	if a.status == 0 {
		return fmt.Sprint("no answer: ", a.err)
	}
	return http.StatusText(a.status) + ": " + strings.TrimSpace(string(a.body[:min(len(a.body), 600)]))
}
