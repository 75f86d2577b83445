package node

import (
	"context"
	"fmt"
	"log/slog"
	"math/rand/v2"
	"net"
	"net/http"
	"reflect"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// TestMailIsHandledInOrderOrReported lets programs and devices read their mail with the Go client, from three
// nodes with default settings. The readers fail, give up, crash and lose their connections at random, while
// the nodes fail too. mailLedger says in which order a handler may be called. In the end, each message was
// handled, or an incident counts it for its mailbox. ROLLCALL_STORM_SEEDS sets the seeds.
func TestMailIsHandledInOrderOrReported(t *testing.T) {
	for _, seed := range mailSeeds(t) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			t.Logf("ROLLCALL_STORM_SEEDS=%d-%d repeats these messages and faults", seed, seed)
			runInBubble(t, func(c *cluster) { newMailWorld(c, seed).run() })
		})
	}
}

func mailSeeds(t *testing.T) (seeds []uint64) {
	for _, plan := range requestedStorms(t) {
		seeds = append(seeds, plan.seed)
	}
	if seeds != nil {
		return seeds
	}

	for seed := range testenv.Length[uint64](1, 20) {
		seeds = append(seeds, seed+1)
	}
	return seeds
}

const (
	mailStormTime = 5 * time.Minute // for how long messages are sent and faults happen
	// mailSettleTime is enough for the longest chosen TTL, a retry, and an incident after a minute of failures.
	mailSettleTime = 10 * time.Minute
)

// mailWorld is one run of the test.
type mailWorld struct {
	*cluster

	seed    uint64
	sdk     *clientsdk.Client // of the senders and of the checks
	readers []*mailReader
}

func newMailWorld(c *cluster, seed uint64) *mailWorld {
	w := &mailWorld{cluster: c, seed: seed}
	for i, r := range []*mailReader{
		{id: "billing"},
		{id: "shipping", session: true},
		{id: "valve", isDevice: true},
		{id: "pump", isDevice: true, session: true},
	} {
		r.world = w
		r.network = i + 1
		w.readers = append(w.readers, r)
	}
	return w
}

// random returns one of the seed's independent sequences.
func (w *mailWorld) random(stream int) *rand.Rand {
	return rand.New(rand.NewPCG(w.seed, uint64(stream)))
}

func (w *mailWorld) run() {
	w.peers.SetLatency(mailLatency)
	w.startThreeNodes()
	w.sdk = w.dialFrom(clientHost, false)
	defer w.sdk.Close()
	for _, r := range w.readers {
		r.start()
		defer r.stop()
	}

	w.storm()
	w.awaitReady()

	// One reader never recovers.
	broken := w.readers[w.seed%uint64(len(w.readers))]
	for _, r := range w.readers {
		w.awaitAccounted(r)
	}
	broken.ledger.failUntil(time.Now().Add(24 * time.Hour))
	for range 3 {
		broken.send(mailTask{})
	}
	w.awaitAccounted(broken)

	for _, r := range w.readers {
		w.t.Logf("%s: %v", r.id, &r.ledger)
	}
}

// mailLatency is long enough for crashes and failures to meet pushes and acks on their way.
func mailLatency(from, to string) time.Duration {
	if from[:len("10.0.")] == to[:len("10.0.")] {
		return time.Millisecond
	}
	return 40 * time.Millisecond
}

// storm sends messages while readers and nodes fail.
func (w *mailWorld) storm() {
	end := time.Now().Add(mailStormTime)
	var group sync.WaitGroup
	defer group.Wait()
	for i, r := range w.readers {
		group.Go(func() { r.sendUntil(end, w.random(2*i+1)) })
		group.Go(func() { r.disturbUntil(end, w.random(2*i+2)) })
	}

	nodes := &faultInjector{c: w.cluster, kinds: faultKinds, rnd: w.random(0), voters: 3, pace: 3}
	nodes.start = func(name string) {
		host := testHost(slices.Index([]string{"n1", "n2", "n3"}, name) + 1)
		w.startNodeAt(name, host, config.Config{BootstrapExpect: 3})
	}
	for _, fault := range []func(){
		func() { nodes.killNode(w.awaitLeader().name) },
		func() { w.loseQuorum(90 * time.Second) },
	} {
		sleep(upTo(nodes.rnd, 30*time.Second))
		fault()
	}
	for time.Now().Before(end) {
		sleep(upTo(nodes.rnd, 30*time.Second))
		nodes.injectRandom()
	}
}

func upTo(random *rand.Rand, limit time.Duration) time.Duration {
	return time.Duration(random.Int64N(int64(limit)))
}

func (w *mailWorld) loseQuorum(d time.Duration) {
	for _, r := range w.nodes {
		w.isolateNode(r)
	}
	sleep(d)
	for _, r := range w.nodes {
		w.reconnectNode(r)
	}
}

var mailNodeHosts = []string{testHost(1), testHost(2), testHost(3)}

// dialFrom returns a client on a host of the network in memory. The caller closes it.
func (w *mailWorld) dialFrom(host string, session bool) *clientsdk.Client {
	dial := func(ctx context.Context, _, addr string) (net.Conn, error) {
		ctx, cancel := context.WithTimeout(ctx, 3*time.Second)
		defer cancel()
		return w.peers.Host(host).Dial(ctx, addr)
	}
	sdk, err := clientsdk.New(clientsdk.Config{Endpoints: mailNodeHosts, Session: session, Transport: &http.Transport{DialContext: dial}, Logger: slog.New(slog.DiscardHandler)})
	if err != nil {
		panic(err) // the configuration is constant
	}

	// No option replaces the dialer of a session.
	field := reflect.ValueOf(sdk).Elem().FieldByName("transport")
	transport := reflect.NewAt(field.Type().Elem(), field.UnsafePointer()).Elem()
	transport.FieldByName("Dial").Set(reflect.ValueOf(dial))
	transport.FieldByName("Proxy").SetZero()
	return sdk
}

// awaitAccounted waits until each message of a reader was handled, or an incident counts it.
func (w *mailWorld) awaitAccounted(r *mailReader) {
	testenv.Poller{Interval: 5 * time.Second}.Retry(w.t, mailSettleTime, func() error {
		want, err := w.unhandledMail(r)
		if err != nil {
			return fmt.Errorf("%s: %w", r.id, err)
		}
		got, err := w.reportedMail(r.id)
		if err == nil && got != want {
			err = fmt.Errorf("got the incident %+v, want %+v", got, want)
		}
		return err
	})
}

// unhandledMail returns what an incident must say about a reader's mailbox.
func (w *mailWorld) unhandledMail(r *mailReader) (wire.IncidentMailbox, error) {
	dead := map[string]bool{}
	for m, err := range admin.New(w.sdk).DeadLetters(w.t.Context(), r.id, clientsdk.Linearizable) {
		if err != nil {
			return wire.IncidentMailbox{}, err
		}
		dead[m.ID] = true
	}
	box, err := admin.New(w.sdk).Mailbox(w.t.Context(), r.id, clientsdk.Linearizable)
	if err != nil {
		return wire.IncidentMailbox{}, err
	}

	waiting, err := r.ledger.countWaiting(dead)
	if err == nil && box.Pending != waiting {
		err = fmt.Errorf("got %d pending messages, want %d", box.Pending, waiting)
	}
	return wire.IncidentMailbox{ID: r.id, Dead: len(dead), Failing: min(waiting, 1), Held: max(waiting-1, 0)}, err
}

// reportedMail returns what the open incidents say about a mailbox.
func (w *mailWorld) reportedMail(id string) (wire.IncidentMailbox, error) {
	var page wire.Incidents
	_, _, err := w.sdk.Do(w.t.Context(), http.MethodGet, wire.PathIncidents, nil, nil, &page)

	for _, incident := range page.Incidents {
		for _, box := range incident.Mailboxes {
			if box.ID == id && incident.Source == wire.SourceMail && incident.EndedAt == 0 {
				return box, err
			}
		}
	}
	return wire.IncidentMailbox{ID: id}, err
}
