package main

import (
	"bytes"
	"context"
	"encoding/base64"
	"errors"
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/prometheus/procfs"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/tools/loadgen/driver"
)

const (
	roomSize     = 20
	personPrefix = "person-" // followed by the person's number

	// hearWithin is the time from the beginning of the last join until everybody must know their room.
	hearWithin = 20 * time.Second
)

var (
	errStranger   = errors.New("heard of somebody who is not in the room")
	errUninformed = errors.New("not everybody knows all members of their room")
)

// chatServer is a system that tells people who is in their room.
type chatServer interface {
	server

	// signTokens gives each person a token for their room, as an application's backend does.
	signTokens(ctx context.Context, people []*person) error

	// visit connects a person, joins their room, and stays until ctx ends or something
	// fails. It reports to the person's methods what the system says.
	visit(ctx context.Context, p *person) error
}

const (
	oursInRooms     = "rollcall, session"
	theirsInRooms   = "Centrifugo, three nodes and one Redis"
	meansMembership = "the device and its membership are on the disks of a majority"
	meansCentrifugo = "in the memory of one Redis"
)

func presenceWorkload() *workload {
	return &workload{
		name:  "presence",
		title: "People join rooms",
		about: "6,000 people, 256 at a time, each open a WebSocket, present a JWT, join a room of 20 that is spread over the nodes, and get its members. " +
			"The clock stops when everybody has heard of all 20. Memory is the growth of the resident memory of all server processes until then.",
		columns: []column{
			{"joins per second: median (min; max)", formatCount},
			{"p99", formatMillis},
			{"server CPU per join", formatMicros},
			{"driver CPU per join", formatMicros},
			{"bytes per person", formatCount},
		},
		entries: []*entry{
			{rollcallPeer, oursInRooms, meansMembership, on(measureJoins)},
			{centrifugoPeer, theirsInRooms, meansCentrifugo, on(measureJoins)},
		},
		ratios: []ratio{
			{work: "people join rooms of 20", ours: oursInRooms, theirs: theirsInRooms, peer: "Centrifugo*", unit: "/s"},
			{work: "memory per person", ours: oursInRooms, theirs: theirsInRooms, peer: "Centrifugo*", column: 4, unit: " B", lowerWins: true},
		},
	}
}

func idleWorkload() *workload {
	const plain = "rollcall, session, plain leases"
	measurePlain := on(func(ctx context.Context, b *bench, r *rollcall) (sample, error) {
		return measureIdle(ctx, b, &plainLeases{rollcall: r})
	})
	return &workload{
		name:  "idle",
		title: "People stay in rooms",
		about: "The same people arrive evenly over 25 s, which spreads their timers, and are measured for the next 25 s. " +
			"In that time each sends one background heartbeat to rollcall and responds to its pings, or responds to one ping of Centrifugo, which also refreshes their presence once. " +
			"With plain leases a session has no ticket: it registers one lease without an owner in the room's service, and watches that service.",
		columns: []column{
			{"CPU of all servers, of one core: median (min; max)", formatPercent},
			{"heartbeats per second", formatCount},
			{"bytes per person", formatCount},
		},
		entries: []*entry{
			{rollcallPeer, oursInRooms, meansMajority, on(measureIdle)},
			{rollcallPeer.afresh(), plain, meansMajority, measurePlain},
			{centrifugoPeer, theirsInRooms, meansCentrifugo, on(measureIdle)},
		},
		ratios: []ratio{
			{work: "CPU for idle people", ours: oursInRooms, theirs: theirsInRooms, peer: "Centrifugo*", lowerWins: true},
			{work: "CPU for idle sessions with plain leases", ours: plain, theirs: theirsInRooms, peer: "Centrifugo*", lowerWins: true},
		},
	}
}

func measureJoins(ctx context.Context, b *bench, s chatServer) (sample, error) {
	c := newCrowd(ctx, s, b.size)
	defer c.disperse()
	before, after, err := c.gather(0)
	if err != nil {
		return nil, err
	}
	latency := driver.NewHistogram()
	for _, p := range c.people {
		driver.Record(latency, p.took)
	}
	n := float64(len(c.people))
	return sample{
		n / after.at.Sub(before.at).Seconds(), percentile(latency, 99),
		float64((after.servers - before.servers).Microseconds()) / n, float64((after.driver - before.driver).Microseconds()) / n,
		(after.resident - before.resident) / n,
	}, nil
}

func measureIdle(ctx context.Context, b *bench, s chatServer) (sample, error) {
	c := newCrowd(ctx, s, b.size)
	defer c.disperse()
	empty, before, err := c.gather(c.period)
	if err != nil {
		return nil, err
	}
	if !backoff.Sleep(c.ctx, c.period) {
		return nil, context.Cause(c.ctx)
	}
	after, err := c.readUsage()
	if err != nil {
		return nil, err
	}
	took := after.at.Sub(before.at)
	return sample{
		100 * float64(after.servers-before.servers) / float64(took), driver.PerSecond(after.heartbeats-before.heartbeats, took),
		(after.resident - empty.resident) / float64(len(c.people)),
	}, nil
}

// crowd is the people of one measurement, each with a goroutine that disperse ends.
type crowd struct {
	server chatServer
	people []*person
	rooms  int
	period time.Duration // between two heartbeats of a person

	ctx    context.Context // ends with the first failure
	fail   context.CancelCauseFunc
	visits sync.WaitGroup

	joining    chan struct{} // holds a value for each person who has begun to join and has no list of members yet
	informed   chan struct{} // gets a value for each person who knows the whole room
	heartbeats atomic.Int64
}

// newCrowd fills all rooms at the same pace, and spreads each room over the nodes.
func newCrowd(ctx context.Context, s chatServer, z sizes) *crowd {
	c := &crowd{
		server: s, rooms: z.rooms, period: z.idlePeriod,
		joining: make(chan struct{}, z.joiners), informed: make(chan struct{}, z.rooms*roomSize),
	}
	c.ctx, c.fail = context.WithCancelCause(ctx)
	for seat := range roomSize {
		for room := range z.rooms {
			number := len(c.people)
			c.people = append(c.people, &person{
				crowd: c, number: number, name: personPrefix + strconv.Itoa(number), room: "room-" + strconv.Itoa(room), node: (room + seat) % clusterSize,
			})
		}
	}
	return c
}

func (c *crowd) disperse() {
	c.fail(nil)
	c.visits.Wait()
}

// gather lets the people arrive evenly over a time, or as fast as they can if it is 0. It
// returns the usage before the first has arrived, and when all know their rooms.
func (c *crowd) gather(over time.Duration) (before, after usage, err error) {
	if err := c.server.signTokens(c.ctx, c.people); err != nil {
		return before, after, err
	}
	if before, err = c.readUsage(); err != nil {
		return before, after, err
	}
	for i, p := range c.people {
		backoff.Sleep(c.ctx, time.Until(before.at.Add(over*time.Duration(i)/time.Duration(len(c.people)))))
		select {
		case c.joining <- struct{}{}:
			p.began = time.Now()
			c.visits.Go(func() { c.fail(fmt.Errorf("%s: %w", p.name, c.server.visit(c.ctx, p))) })
		case <-c.ctx.Done():
			return before, after, context.Cause(c.ctx)
		}
	}
	timeout := time.NewTimer(hearWithin)
	defer timeout.Stop()
	for i := range c.people {
		select {
		case <-c.informed:
		case <-timeout.C:
			return before, after, fmt.Errorf("%w: %d of %d do", errUninformed, i, len(c.people))
		case <-c.ctx.Done():
			return before, after, context.Cause(c.ctx)
		}
	}
	after, err = c.readUsage()
	return before, after, err
}

// usage is the state of the counters at one moment.
type usage struct {
	at              time.Time
	servers, driver time.Duration // CPU time
	resident        float64       // bytes of all servers
	heartbeats      int64
}

func (c *crowd) readUsage() (u usage, err error) {
	u = usage{at: time.Now(), driver: driver.OwnCPUTime(), heartbeats: c.heartbeats.Load()}
	for _, p := range c.server.nodes() {
		status, err := readProc(p, procfs.Proc.NewStatus)
		if err != nil {
			return u, err
		}
		u.resident += float64(status.VmRSS)
	}
	u.servers, err = cpuTime(c.server.nodes())
	return u, err
}

// person is one user with one WebSocket. Its methods belong to the goroutine of its visit.
type person struct {
	crowd        *crowd
	number, node int
	name, room   string
	token        []byte

	began time.Time
	took  time.Duration // until the list of members had arrived
	known uint32        // a bit for each member of the room, and bitListed
}

const (
	bitListed = 1 << roomSize // the list of members has arrived
	allKnown  = 2*bitListed - 1
)

// noteList notes that the list of members has arrived, which completes the join.
func (p *person) noteList() {
	if p.known&bitListed == 0 {
		p.took = time.Since(p.began)
		<-p.crowd.joining
		p.learn(bitListed)
	}
}

// noteMembers notes each person whose number follows the marker in a frame. It decodes no
// JSON, so that the driver costs little, and the same for every system.
func (p *person) noteMembers(frame []byte, marker string) error {
	for {
		var found bool
		if _, frame, found = bytes.Cut(frame, []byte(marker)); !found {
			return nil
		}
		digits, _, _ := bytes.Cut(frame, []byte(`"`))
		number, err := strconv.Atoi(string(digits))
		if rooms := p.crowd.rooms; err != nil || number < 0 || number >= len(p.crowd.people) || number%rooms != p.number%rooms {
			return fmt.Errorf("%w: %s%s", errStranger, personPrefix, digits)
		}
		p.learn(1 << (number / p.crowd.rooms))
	}
}

func (p *person) knowsSelf() bool { return p.known&(1<<(p.number/p.crowd.rooms)) != 0 }

func (p *person) learn(bit uint32) {
	if p.known != allKnown && p.known|bit == allKnown {
		p.crowd.informed <- struct{}{}
	}
	p.known |= bit
}

// signJWT returns a token that is valid for half an hour. claims are members of a JSON object.
func signJWT(algorithm, claims string, sign func([]byte) []byte) []byte {
	encode := base64.RawURLEncoding.AppendEncode
	token := encode(nil, fmt.Appendf(nil, `{"alg":%q,"typ":"JWT"}`, algorithm))
	token = encode(append(token, '.'), fmt.Appendf(nil, `{%s,"exp":%d}`, claims, time.Now().Add(30*time.Minute).Unix()))
	signature := sign(token)
	return encode(append(token, '.'), signature)
}
