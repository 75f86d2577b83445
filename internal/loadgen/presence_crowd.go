package loadgen

import (
	"context"
	"crypto/ed25519"
	"crypto/x509"
	"encoding/base64"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/loadgen/driver"
)

// crowd is the people of one run, and the backend that signs their tickets.
type crowd struct {
	*PresenceConfig
	graph     *graph
	ledger    *ledger
	people    []*person
	key       ed25519.PrivateKey
	sessions  *group
	stay      context.Context // ends when the people must leave for good
	dismiss   context.CancelFunc
	allClosed chan struct{} // closed when everybody has sent a close frame after that
	turn      int           // the number of trips that were tried; only the schedule uses it

	roomEvents, broken, falseExpiries, lateExpiries atomic.Int64

	mu    sync.Mutex // guards codes
	codes map[string]int64
}

// newCrowd returns people who are not connected yet. Their sessions outlast ctx, so that they can leave
// in order after an interrupt.
func newCrowd(ctx context.Context, cfg *PresenceConfig) *crowd {
	g := newGraph(cfg.People, cfg.Follows, cfg.Rooms, cfg.RoomSize)
	c := &crowd{PresenceConfig: cfg, graph: g, ledger: newLedger(g), sessions: newGroup(context.WithoutCancel(ctx)), codes: map[string]int64{}}
	c.allClosed = make(chan struct{})
	c.stay, c.dismiss = context.WithCancel(c.sessions.ctx)
	_, c.key, _ = ed25519.GenerateKey(nil) // never fails
	anonymous := cfg.Target
	anonymous.Token = "" // the ticket takes its place
	for i := range cfg.People {
		c.people = append(c.people, &person{crowd: c, number: i, conn: newConn(c.sessions.ctx, &anonymous, i/2)})
	}
	return c
}

// appendOwner appends the name of a person. With the usual prefix it has 24 bytes, as an id of a login
// provider might.
func (c *crowd) appendOwner(b []byte, person int) []byte {
	var digits [10]byte
	return append(append(b, c.Prefix...), strconv.AppendInt(digits[:0], 1e9+int64(person), 10)[1:]...)
}

func (c *crowd) appendRoom(b []byte, room int) []byte {
	return strconv.AppendInt(append(b, serviceOf(c.Prefix)+"-room-"...), int64(room), 10)
}

// appendFollowed appends the owners that a person follows, as a JSON array.
func (c *crowd) appendFollowed(b []byte, person int) []byte {
	return appendNames(b, c.graph.offsets, func(b []byte, offset int) []byte { return c.appendOwner(b, (person+offset)%c.People) })
}

func appendNames(b []byte, numbers []int, appendName func([]byte, int) []byte) []byte {
	b = append(slices.Grow(b, 32*len(numbers)), '[')
	for i, n := range numbers {
		if i > 0 {
			b = append(b, ',')
		}
		b = append(appendName(append(b, '"'), n), '"')
	}
	return append(b, ']')
}

// ticketLife exceeds the longest run, so no ticket needs a refresh.
const ticketLife = wire.MaxTicketLife - 5*time.Minute

// ticket signs a JWT that names each room and each followed owner of a person.
func (c *crowd) ticket(person int) []byte {
	claims := fmt.Appendf(nil, `{"aud":"%s%s","exp":%d,"sub":"%s","join":`,
		wire.TicketAudience, c.NS, time.Now().Add(ticketLife).Unix(), c.appendOwner(nil, person))
	claims = append(appendNames(claims, c.graph.rooms[person], c.appendRoom), `,"follow":`...)
	claims = append(c.appendFollowed(claims, person), '}')
	encode := base64.RawURLEncoding.AppendEncode
	signed := encode(append(encode(nil, []byte(`{"alg":"EdDSA","typ":"JWT"}`)), '.'), claims)
	return encode(append(signed, '.'), ed25519.Sign(c.key, signed))
}

// addKey registers the public key, and returns the function that revokes it.
func (c *crowd) addKey(ctx context.Context) (revoke func() error, err error) {
	der, _ := x509.MarshalPKIXPublicKey(c.key.Public()) // cannot fail for Ed25519, and neither can the next line
	body, _ := json.Marshal(wire.NewTicketKey{Name: "rollcall bench", PublicKey: string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: der}))})
	admin := newConn(context.WithoutCancel(ctx), &c.Target, 0)
	defer admin.close()
	var key wire.TicketKey
	if err := admin.callWithRetry("POST", admin.pathOf(wire.PathTicketKeys), body, &key); err != nil {
		return nil, fmt.Errorf("register a key for tickets in the namespace %s: %w", c.NS, err)
	}
	return func() error {
		defer admin.close()
		return admin.callWithRetry("DELETE", []byte(wire.PathTicketKeys+"/"+key.ID), nil, &key)
	}, nil
}

// gather connects all people. They open their watches only when everybody is online, which spares the
// cluster the events of all those arrivals.
func (c *crowd) gather(ctx context.Context) error {
	c.sessions.Go(c.renewAll)
	if err := c.setUp(ctx, PhaseConnect, (*person).live); err != nil {
		return err
	}
	return c.setUp(ctx, PhaseFollow, (*person).watch)
}

// setUp runs one step of the setup for all people.
func (c *crowd) setUp(ctx context.Context, phase string, step func(*person, func(), func(error))) error {
	var done atomic.Int64
	defer c.reportPhase(Progress{Phase: phase, Total: int64(c.People)}, func() (int64, int64) { return done.Load(), c.broken.Load() })()
	err := startAll(ctx, c.sessions, c.People, c.Timeout, func(i int) holder {
		return func(ready func(), failed func(error)) { step(c.people[i], func() { done.Add(1); ready() }, failed) }
	})
	if errors.Is(err, syscall.EADDRNOTAVAIL) {
		err = fmt.Errorf("%w; this machine has no free local port: name more endpoints, or widen net.ipv4.ip_local_port_range", err)
	}
	if err != nil {
		return fmt.Errorf("%s: %d of %d people are ready: %w", phase, done.Load(), c.People, err)
	}
	return nil
}

// renewAll renews each device three times in its TTL, at an even rate.
func (c *crowd) renewAll() {
	pace := driver.Schedule{Start: time.Now(), Rate: 3 * float64(c.People) / c.TTL.Seconds(), Connections: 1}.Pace(0, driver.NewTally())
	for i := 0; ; i = (i + 1) % c.People {
		if _, ok := pace.WaitForNext(c.stay); !ok {
			return
		}
		c.people[i].renew()
	}
}

// sendAway makes the next person with an odd number travel. The others stay, so each change has a
// follower that must hear it. It returns false if that person is still on the previous trip.
func (c *crowd) sendAway(returnAt time.Time, back func()) bool {
	c.turn++
	return c.people[2*(c.turn%(c.People/2))+1].travel(returnAt, back)
}

// disperse makes everybody leave, and returns how many people may still be online.
func (c *crowd) disperse() (left int) {
	defer c.sessions.stop()
	var gone atomic.Int64
	defer c.reportPhase(Progress{Phase: PhaseEnd, Total: int64(c.People)}, func() (int64, int64) { return gone.Load(), 0 })()
	c.dismiss()
	for _, p := range c.people {
		p.leave()
	}
	close(c.allClosed)
	admin := newConn(c.sessions.ctx, &c.Target, 0)
	defer admin.close()
	for batch := range slices.Chunk(c.people, wire.MaxNames) {
		if !c.awaitOffline(admin, batch) {
			break
		}
		gone.Add(int64(len(batch)))
	}
	return c.People - int(gone.Load())
}

// probeReads reads from every node until the people have dispersed. The returned function waits for
// that, and returns the longest time that a read took.
func (c *crowd) probeReads() func() time.Duration {
	var probes sync.WaitGroup
	slowest := make([]time.Duration, len(c.Endpoints))
	for i := range slowest {
		probes.Go(func() {
			node := newConn(c.sessions.ctx, &c.Target, i)
			defer node.close()
			for ok := true; ok; ok = backoff.Sleep(node.ctx, probeEvery) {
				sent := time.Now()
				_ = node.callJSON("POST", node.pathOf(wire.PathLookup), []byte(`{"owners":["probe"]}`), new(wire.Found)) // a timeout counts, too
				slowest[i] = max(slowest[i], time.Since(sent))
			}
		})
	}
	return func() time.Duration {
		probes.Wait()
		return slices.Max(slowest)
	}
}

// awaitOffline reports whether all of some people go offline. When thousands leave at once, that
// takes longer than a request, but never much longer than the TTL.
func (c *crowd) awaitOffline(admin *conn, people []*person) bool {
	body, _ := json.Marshal(wire.Lookup{Owners: collect(people, func(p *person) string { return string(c.appendOwner(nil, p.number)) })})
	return backoff.Poll(admin.ctx, presencePoll, c.TTL+c.Timeout, func() bool {
		var found wire.Found
		err := admin.callJSON("POST", admin.pathOf(wire.PathLookup), body, &found)
		return err == nil && !slices.ContainsFunc(found.Owners, func(p wire.Presence) bool { return p.Online })
	})
}

// countBroken counts a session that ended, or could not be opened, against the person's will.
func (c *crowd) countBroken(err error) {
	c.broken.Add(1)
	if !errors.Is(err, errLeaseLost) {
		c.countError(err)
	}
}

func (c *crowd) countError(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.codes[errorCode(c.stay, err)]++
}
