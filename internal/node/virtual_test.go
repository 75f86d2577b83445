package node

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"net/http"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/tools/history"
	"github.com/rollcall/rollcall/internal/tools/testenv"
	bolt "go.etcd.io/bbolt"
)

// virtualRun runs one cluster under faults for some hours of virtual time. The seed
// decides all that is random.
type virtualRun struct {
	seed        uint64
	voters      int
	edges       int
	clients     int
	extraFaults []fault // in addition to faultKinds
	duration    time.Duration
	maxPause    time.Duration // longest time between two faults
	calm        int           // see options.calm

	violationDir string        // directory for drawings of histories that cannot be explained
	decideWithin time.Duration // see the constant
}

// decideWithin is how long the check of one seed's histories may take. It also limits the
// memory, of which a search takes up to 100 MB a second. Most checks take moments, some
// many seconds if others run at the same time; a longer one is a failure.
const decideWithin = 2 * time.Minute

// hoursPerSeed is how many virtual hours each seed runs.
const hoursPerSeed = 2

func newVirtualRun(seed uint64) *virtualRun {
	voters, edges := [...]int{3, 3, 3, 5, 1}, [...]int{0, 1, 0, 0, 1}
	return &virtualRun{
		seed: seed, voters: voters[seed%5], edges: edges[seed%5], clients: 4,
		duration: hoursPerSeed * time.Hour, maxPause: 8 * time.Minute, calm: 20,
		violationDir: filepath.Join(os.TempDir(), "rollcall-histories", fmt.Sprint("seed-", seed)),
		decideWithin: decideWithin,
	}
}

func (h *virtualRun) String() string {
	return fmt.Sprintf("%d voters, %d edges, seed %d", h.voters, h.edges, h.seed)
}

func (h *virtualRun) nodeConfig(i int) config.Config {
	return config.Config{
		BootstrapExpect: min(h.voters, 3), Edge: i > h.voters, SnapshotBytes: 32 << 10,
		Join: []string{testHost(1) + ":7702", testHost(2) + ":7702", testHost(3) + ":7702"},
	}
}

// runSummary counts what happened in one or several runs.
type runSummary struct {
	hours     time.Duration
	faults    faultCounts
	requests  int
	undecided int // requests whose outcome is not known
}

func (s *runSummary) add(o runSummary) {
	s.hours += o.hours
	s.faults.add(o.faults)
	s.requests += o.requests
	s.undecided += o.undecided
}

func (s runSummary) String() string {
	return fmt.Sprintf("%.1f virtual hours, %d faults (%.1f an hour): %v; %d requests, %d of unknown outcome",
		s.hours.Hours(), s.faults.total(), float64(s.faults.total())/s.hours.Hours(), s.faults, s.requests, s.undecided)
}

// TestVirtualHours lets clients share leases and mailboxes for hours, on whole
// nodes in virtual time under crashes, cuts, loss, slow and hung disks, pauses and lost
// disks. It then checks whether one order of all requests explains all answers: for
// leases (5, 6), mail (8) and linearizable reads (9). ROLLCALL_VIRTUAL_HOURS sets the
// number of hours, ROLLCALL_STORM_SEEDS the seeds.
func TestVirtualHours(t *testing.T) {
	var sum runSummary
	sum.faults = make(faultCounts)
	var mu sync.Mutex
	t.Cleanup(func() { t.Log(sum) })
	for _, seed := range virtualSeeds(t) {
		h := newVirtualRun(seed)
		if h.voters > 1 && seed%2 == 1 { // they are expensive
			h.extraFaults = responseFaults
		}
		if requested := os.Getenv("ROLLCALL_STORM_SEEDS")+os.Getenv("ROLLCALL_VIRTUAL_HOURS") != ""; raceDetector || !requested {
			h.duration /= 8
		}
		t.Run(h.String(), func(t *testing.T) {
			t.Parallel()
			got, err := h.runHours(t)
			if err != nil {
				t.Errorf("ROLLCALL_STORM_SEEDS=%d-%d: %v", seed, seed, err)
			}
			t.Log(got)
			mu.Lock()
			defer mu.Unlock()
			sum.add(got)
		})
	}
}

// virtualSeeds returns the seeds in ROLLCALL_STORM_SEEDS, or else as many seeds as
// ROLLCALL_VIRTUAL_HOURS needs.
func virtualSeeds(t *testing.T) (seeds []uint64) {
	t.Helper()
	if plans := requestedStorms(t); len(plans) > 0 {
		for _, p := range plans {
			seeds = append(seeds, p.seed)
		}
		return seeds
	}
	hours := hoursPerSeed
	if asked := os.Getenv("ROLLCALL_VIRTUAL_HOURS"); asked != "" {
		var err error
		if hours, err = strconv.Atoi(asked); err != nil {
			t.Fatalf("ROLLCALL_VIRTUAL_HOURS: %v", err)
		}
	}
	for n := 0; n < hours; n += hoursPerSeed {
		seeds = append(seeds, uint64(1+n/hoursPerSeed))
	}
	return seeds
}

// runHours runs the cluster, and returns an error if no order of the requests explains
// the answers.
func (h *virtualRun) runHours(t *testing.T) (got runSummary, err error) {
	var recorder *history.Recorder
	runInBubble(t, func(c *cluster) {
		c.client.Timeout = 5 * time.Second
		c.readyTimeout = 10 * time.Minute
		got, recorder = h.runUnderFaults(c)
	})
	if recorder == nil {
		return got, nil // the test has failed already
	}
	got.requests, got.undecided = recorder.Len()
	return got, recorder.Check(h.violationDir, h.decideWithin)
}

// runUnderFaults starts the cluster and its clients, and causes faults with long pauses
// between them.
func (h *virtualRun) runUnderFaults(c *cluster) (got runSummary, recorder *history.Recorder) {
	c.maxAttempts = history.MaxAttempts
	var hosts []string
	for i := 1; i <= h.voters+h.edges; i++ {
		h.startNode(c, testNodeID(i))
		hosts = append(hosts, testHost(i))
	}
	c.awaitReady()
	ctx, stop := context.WithCancel(c.t.Context())
	defer stop()
	clients := newSharedClients(c, hosts)
	var group sync.WaitGroup
	for i := range h.clients {
		group.Go(func() { clients.runClient(ctx, i, rand.New(rand.NewPCG(h.seed, uint64(i)))) })
	}
	s := &faultInjector{
		c: c, rnd: rand.New(rand.NewPCG(h.seed, 1<<32)), voters: h.voters, pace: 1 + h.calm/4,
		kinds: slices.Concat(faultKinds, h.extraFaults),
		start: func(name string) { h.startNode(c, name) },
	}
	began := time.Now()
	got.faults = make(faultCounts)
	for time.Since(began) < h.duration && !c.t.Failed() {
		sleep(time.Duration(s.rnd.Int64N(int64(h.maxPause))))
		h.injectFaults(s, clients, got.faults)
	}
	stop()
	group.Wait()
	c.awaitReady()
	c.checkReplicasEqual()
	got.hours = time.Since(began)
	return got, clients.history
}

// injectFaults causes one to three faults, and waits until the cluster has recovered.
func (h *virtualRun) injectFaults(s *faultInjector, clients *sharedClients, done faultCounts) {
	clients.chooseNewIDs()
	clients.speedUp()
	defer clients.slowDown()
	sleep(2 * time.Second)
	for range 1 + s.rnd.IntN(3) {
		if name := s.injectRandom(); name != "" {
			done[name]++
		}
		sleep(time.Duration(s.rnd.IntN(3000)) * time.Millisecond)
	}
	sleep(5 * time.Second)
}

func (h *virtualRun) startNode(c *cluster, name string) {
	var i int
	if _, err := fmt.Sscanf(name, "n%d", &i); err != nil {
		c.t.Fatal(err)
	}
	c.startNodeWith(name, testHost(i), h.nodeConfig(i), options{calm: h.calm})
}

// steadyWork repeats the same work on whole nodes that keep little history: it renews
// leases, registers and ends others under new ids, sends mail and reads.
type steadyWork struct {
	*cluster
	rounds int
	steady map[string]*knownLease
	sent   int
}

const (
	roundsPerHour = 60
	steadyHours   = 5     // in the first two hours the histories reach their limits
	firstLeases   = 2_240 // leases that come and go an hour before a measurement, since 4,096 events are kept
	leasesAtATime = 56    // how many of these are registered at once
)

// TestHoursOfTheSameLeaveNothing lets a cluster do the same work for virtual hours. It
// compares the goroutines, the live heap, the log and the records of state.db after the
// second hour with those at the end. The short form does the work of three hours, each in two minutes.
func TestHoursOfTheSameLeaveNothing(t *testing.T) {
	if raceDetector {
		t.Skip("the race detector changes the live heap")
	}
	runInBubble(t, func(c *cluster) {
		c.client.Timeout, c.readyTimeout = time.Minute, 10*time.Minute
		for i := 1; i <= 3; i++ {
			c.startNodeWith(testNodeID(i), testHost(i), steadyConfig(), options{calm: 20})
		}
		c.awaitReady()
		r := &steadyWork{cluster: c, steady: make(map[string]*knownLease)}
		// The size of state.db is a high-water mark, which the first bursts raise: a page that
		// is rewritten while a snapshot reads it exists twice.
		for range 2 {
			r.fillEvents()
			r.runHours(1)
		}
		early := r.measureUsage()
		// An event is encoded when a watch first reads it. Both measurements follow the same
		// hour, so that the same share of the kept events is encoded.
		r.runHours(testenv.Length(0, steadyHours-3))
		r.fillEvents()
		r.runHours(1)
		late := r.measureUsage()
		for _, f := range comparedFigures {
			c.t.Logf("%s: %.0f, then %.0f", f.name, early[f.name], late[f.name])
		}
		early.check(c.t, late)
	})
}

// steadyConfig has limits so small that all histories reach them soon.
func steadyConfig() config.Config {
	return config.Config{
		BootstrapExpect: 3, SnapshotBytes: 16 << 10,
		CertificateMax: 100, EventMax: 300, Mail: config.Mail{Tombstones: 40},
	}
}

// runHours works for n hours, and changes the leader after each.
func (r *steadyWork) runHours(n int) {
	for range n {
		for range roundsPerHour {
			r.runRound()
			sleep(time.Duration(testenv.Length(2, 60)) * time.Second)
		}
		r.mustRequest(r.awaitLeader(), "POST", "/v1/cluster/transfer", nil, 200)
		r.awaitLeader()
	}
}

// fillEvents makes as many events as are kept in memory, by leases that fall silent. It
// works in waves, so that registrations and ends are mixed as later: their events differ in
// size.
func (r *steadyWork) fillEvents() {
	for wave := range firstLeases / leasesAtATime {
		var granting sync.WaitGroup
		for i := range leasesAtATime {
			granting.Go(func() { r.grantLease(r.nodes[testNodeID(1+i%3)], fmt.Sprintf("burst-%d-%d", wave, i), time.Second) })
		}
		granting.Wait()
		sleep(time.Duration(testenv.Length(2, 10)) * time.Second)
	}
}

func (r *steadyWork) runRound() {
	r.rounds++
	at := r.nodes[testNodeID(1+r.rounds%3)]
	for i := range 4 {
		r.renewSteady(at, fmt.Sprint("steady-", i))
	}
	r.grantLease(at, fmt.Sprint("silent-", r.rounds), time.Second)
	gone := r.grantLease(at, fmt.Sprint("leaving-", r.rounds), time.Minute)
	r.mustRequest(at, "DELETE", fmt.Sprintf("/v1/leases/%s?epoch=%d", gone.ID, gone.Epoch), nil, 200)
	r.exchangeMail(at, fmt.Sprint("box-", r.rounds%4))
	r.readEverything(at, gone.Revision)
}

func (r *steadyWork) renewSteady(at *runningNode, id string) {
	h := r.steady[id]
	if h == nil {
		h = &knownLease{epoch: r.grantLease(at, id, 10*time.Minute).Epoch}
		r.steady[id] = h
	}
	h.seq++
	r.renewLease(at, id, h.epoch, h.seq)
}

// exchangeMail sends three messages and acknowledges them. Every tenth time it nacks one
// until it gives up, and discards the dead letter.
func (r *steadyWork) exchangeMail(at *runningNode, box string) {
	path := "/v1/mailboxes/" + box
	var ids []string
	for range 3 {
		r.sent++
		m := wire.NewMessage{ID: fmt.Sprintf("%08x-0000-4000-8000-000000000000", r.sent), Body: json.RawMessage("1")}
		r.mustRequest(at, "POST", path+"/messages", m, 201)
		ids = append(ids, m.ID)
	}
	r.mustRequest(at, "GET", path+"/messages?limit=1000", nil, 200)
	if r.rounds%10 == 0 {
		for attempt := uint32(1); attempt <= 5; attempt++ {
			r.mustRequest(at, "POST", path+"/nack", wire.Nack{IDs: ids[:1], Attempt: attempt, GiveUp: attempt == 5}, 200)
		}
		r.mustRequest(at, "POST", path+"/discard", wire.Discard{IDs: ids[:1]}, 200)
		ids = ids[1:]
	}
	r.mustRequest(at, "POST", path+"/ack", wire.Ack{IDs: ids}, 200)
}

// readEverything sends each kind of read that clients send.
func (r *steadyWork) readEverything(at *runningNode, revision uint64) {
	for _, path := range []string{
		"/v1/alive?limit=1000", "/v1/services", fmt.Sprintf("/v1/leases/leaving-%d/history", r.rounds),
		fmt.Sprintf("/v1/watch?wait_ms=1&after=%d", revision), "/v1/alive?consistency=linearizable&prefix=steady-", "/v1/cluster",
	} {
		r.mustRequest(at, "GET", path, nil, 200)
	}
}

// resourceUsage holds what the process and all its nodes use, by the name of the figure.
type resourceUsage map[string]float64

// comparedFigures are the figures that are compared. Each may grow by slack, and by part
// of its earlier value.
var comparedFigures = []struct {
	name  string
	slack float64
	part  float64
}{
	{"goroutines", 6, 0},
	{"heap_bytes", 192 << 10, 0},
	{"rollcall_leases", 0, 0},
	{"rollcall_store_image_records", 16, 0},
	{"state_db_used_bytes", 16 << 10, 0},
	{"rollcall_store_image_bytes", 64 << 10, 0.1},
	{"rollcall_store_log_entries", 4_000, 1}, // depends on how long ago the last snapshot was
	{"rollcall_watches", 0, 0},
	{"rollcall_sessions", 0, 0},
	{"rollcall_http_requests_in_flight", 0, 0},
	{"rollcall_collector_waiting_commands", 0, 0},
}

// check compares the usage with a later one.
func (h resourceUsage) check(t *testing.T, late resourceUsage) {
	t.Helper()
	for _, f := range comparedFigures {
		was, ok := h[f.name]
		if grown := late[f.name] - was; !ok || grown > f.slack+f.part*was {
			t.Errorf("%s: %.0f, was %.0f", f.name, late[f.name], was)
		}
	}
}

// measureUsage waits until the cluster is idle, and then measures.
func (r *steadyWork) measureUsage() resourceUsage {
	r.t.Helper()
	r.client.Transport.(*http.Transport).CloseIdleConnections()
	sleep(3 * time.Minute) // until the leases of the last round and idle connections have ended
	h := resourceUsage{}
	for _, n := range r.nodes {
		h["state_db_used_bytes"] += r.usedImageBytes(n)
		families, err := n.cfg.Registry.Gather()
		if err != nil {
			r.t.Fatal(err)
		}
		for _, f := range families {
			if len(f.GetMetric()) == 1 {
				h[f.GetName()] += f.GetMetric()[0].GetGauge().GetValue()
			}
		}
	}
	h["heap_bytes"], h["goroutines"] = r.liveHeap(), float64(runtime.NumGoroutine())
	return h
}

// liveHeap returns the bytes of the live heap, without the parts that depend on chance.
func (r *steadyWork) liveHeap() float64 {
	// The end of the log stays in memory, so each log is cut to the same length first.
	for _, n := range r.nodes {
		r.must(n.store.Snapshot())
	}
	sleep(time.Minute)

	runtime.GC()
	runtime.GC() // frees what the first one has found
	var m runtime.MemStats
	runtime.ReadMemStats(&m)

	// Raft keeps a few connections of each node that has led, with two buffers of 256 KiB each.
	// Their goroutines count, and their buffers do not.
	stacks := make([]byte, 4<<20)
	conns := strings.Count(string(stacks[:runtime.Stack(stacks, true)]), "raft.(*NetworkTransport).handleConn(")
	return float64(m.HeapAlloc) - float64(conns*512<<10)
}

// usedImageBytes returns the size of the keys, values and page headers in an idle node's state.db.
func (r *steadyWork) usedImageBytes(n *runningNode) (used float64) {
	content, err := os.ReadFile(filepath.Join(n.cfg.DataDir, "state.db"))
	unlocked := filepath.Join(r.dir, "copy.db")
	if err := errors.Join(err, os.WriteFile(unlocked, content, 0o600)); err != nil {
		r.t.Fatal(err)
	}
	db, err := bolt.Open(unlocked, 0o600, &bolt.Options{ReadOnly: true})
	if err != nil {
		r.t.Fatal(err)
	}
	defer db.Close()
	err = db.View(func(tx *bolt.Tx) error {
		stats := tx.Cursor().Bucket().Stats()
		used = float64(stats.BranchInuse + stats.LeafInuse)
		return nil
	})
	if err != nil {
		r.t.Fatal(err)
	}
	return used
}
