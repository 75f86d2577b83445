package main

import (
	"bufio"
	"cmp"
	"context"
	"fmt"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/rollcall/rollcall/internal/loadgen/driver"
)

// redisServer is a primary, which is node 0, and two replicas.
type redisServer struct{ group }

// startRedis starts three processes that sync their append-only files before they respond.
// Snapshots are off, because Redis would write them during a measurement.
func startRedis(ctx context.Context, b *bench) (server, error) {
	r := &redisServer{}
	for n := range 3 {
		r.hosts = append(r.hosts, b.place.port(n))
		dir, err := os.MkdirTemp(b.place.dir, "redis")
		if err != nil {
			return r, err
		}
		args := []string{
			"--port", strconv.Itoa(b.place.ports + n), "--bind", "127.0.0.1", "--dir", dir, "--loglevel", "warning",
			"--appendonly", "yes", "--appendfsync", "always", "--save", "", "--repl-diskless-sync-delay", "0",
		}
		if n > 0 {
			args = append(args, "--replicaof", "127.0.0.1", strconv.Itoa(b.place.ports))
		}
		if err := r.start(dir, fmt.Sprint("r", n), "redis-server", args...); err != nil {
			return r, err
		}
		// A replica that misses the primary tries again only after a second.
		if err := waitListening(ctx, r, r.hosts[n]); err != nil {
			return r, err
		}
	}
	return r, waitReady(ctx, r, r.checkReplicas)
}

// checkReplicas fails unless both replicas sync a write.
func (r *redisServer) checkReplicas(ctx context.Context) error {
	c := r.dial(0)
	defer c.Close()
	p := c.Pipeline()
	p.Set(ctx, "ready", "", 0)
	p.Do(ctx, "WAIT", 2, 100)
	synced := p.Do(ctx, "WAITAOF", 1, 2, 100)
	if _, err := p.Exec(ctx); err != nil {
		return err
	}
	if disks, _ := synced.Int64Slice(); !slices.Equal(disks, []int64{1, 2}) {
		return fmt.Errorf("%w: %v", errAnswer, synced)
	}
	return nil
}

// dial makes a client with one connection.
func (r *redisServer) dial(node int) *redis.Client {
	return redis.NewClient(&redis.Options{
		Addr: r.hosts[node], Protocol: 2, PoolSize: 1, MaxRetries: -1, ReadTimeout: time.Minute, DisableIdentity: true,
		ContextTimeoutEnabled: true,
	})
}

func (r *redisServer) findLeader(context.Context) (int, error) { return 0, nil }

// redisWait is the commands that follow a write in the same round trip, and make it wait
// for a replica. They have no timeout, so any response but an error is a success.
type redisWait struct {
	commands [][]string
	lines    int // of their responses
}

var (
	// waitReplica returns when one replica has the write. With appendfsync always the
	// replica's acknowledgement leaves after its sync, but Redis does not promise that.
	waitReplica = redisWait{[][]string{{"WAIT", "1", "0"}}, 1}

	// waitAOF returns when the primary and one replica have synced the write. WAITAOF alone
	// takes up to a second: it asks the replicas once, they compose their response before
	// they sync, and they report unasked only once per second. WAIT makes it ask later.
	waitAOF = redisWait{[][]string{{"WAIT", "1", "0"}, {"WAITAOF", "1", "1", "0"}}, 4}
)

// openWriter connects to the primary, because replicas take no writes.
func (r *redisServer) openWriter(ctx context.Context, _ int) (writer, error) {
	return dialRedis(ctx, r.hosts[0])
}

// renewOnce sends the renewals in batches of a thousand.
func (r *redisServer) renewOnce(ctx context.Context, leases []lease, ttl time.Duration) ([]time.Time, error) {
	c, err := dialRedis(ctx, r.hosts[0])
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return renewInBatches(leases, func(batch []lease) error { return c.renew(batch, ttl, waitAOF) })
}

// openLister lists as a user of Redis has to: it finds the keys, then their values.
func (r *redisServer) openLister(_ context.Context, node int, class string, _ consistency, want int) (driver.Client, error) {
	c := r.dial(node)
	return client{func(ctx context.Context) error {
		var keys []string
		for cursor := uint64(0); ; {
			page, next, err := c.Scan(ctx, cursor, class+"-*", 1000).Result()
			if err != nil {
				return err
			}
			keys = append(keys, page...)
			if cursor = next; cursor == 0 {
				break
			}
		}
		if len(keys) == 0 {
			return checkCount(0, want) // MGET refuses to get no key
		}
		values, err := c.MGet(ctx, keys...).Result()
		return cmp.Or(err, checkCount(len(values), want))
	}, func() { c.Close() }}, nil
}

// watch subscribes to keyspace notifications, which Redis sends only when they are
// configured.
func (r *redisServer) watch(ctx context.Context, node int, class string, ready func(), seen func(change)) error {
	c := r.dial(node)
	defer c.Close()
	if err := c.ConfigSet(ctx, "notify-keyspace-events", "KEA").Err(); err != nil {
		return err
	}
	const channel = "__keyspace@0__:"
	s := c.PSubscribe(ctx, channel+class+"-*")
	defer s.Close()
	defer context.AfterFunc(ctx, func() { s.Close() })()
	for {
		message, err := s.ReceiveTimeout(ctx, 0)
		if err != nil {
			return fmt.Errorf("read a subscription: %w", err)
		}
		switch m := message.(type) {
		case *redis.Subscription:
			ready()
		case *redis.Message:
			reportEvent(strings.TrimPrefix(m.Channel, channel), m.Payload, seen)
		}
	}
}

func reportEvent(id, event string, seen func(change)) {
	switch event {
	case "set":
		seen(change{id: id})
	case "del", "expired":
		seen(change{id: id, gone: true})
	}
}

// redisConn is one connection that writes. In Redis a lease is a key with a TTL. Like
// httpConn, it costs little beside the server under test: it only compares the lines of a
// response with those of a success.
type redisConn struct {
	conn    net.Conn
	in      *bufio.Reader
	request []byte // the commands of the next exchange
}

func dialRedis(ctx context.Context, host string) (*redisConn, error) {
	conn, err := dial(ctx, host)
	if err != nil {
		return nil, err
	}
	return &redisConn{conn: conn, in: bufio.NewReader(conn)}, nil
}

func (c *redisConn) Close() { c.conn.Close() }

// redisRenewer opens clients of the primary that renew n leases per round trip.
func redisRenewer(wait redisWait, n int) renewerOpener[*redisServer, driver.Client] {
	return func(r *redisServer, ctx context.Context, _ int, leases []lease) (driver.Client, error) {
		c, err := dialRedis(ctx, r.hosts[0])
		if err != nil {
			return nil, err
		}
		next := inTurn(slices.Collect(slices.Chunk(leases, n)))
		return client{func(context.Context) error { return c.renew(next(), longTTL, wait) }, c.Close}, nil
	}
}

func (c *redisConn) grant(_ context.Context, id string, ttl time.Duration) (lease, error) {
	class, _, _ := strings.Cut(id, "-")
	c.add("SET", id, leaseValue(class), "PX", strconv.FormatInt(ttl.Milliseconds(), 10))
	return lease{id: id}, c.exchange(1, waitAOF)
}

func (c *redisConn) end(_ context.Context, l lease) error {
	c.add("DEL", l.id)
	return c.exchange(1, waitAOF)
}

// renew fails if a key is gone.
func (c *redisConn) renew(leases []lease, ttl time.Duration, wait redisWait) error {
	millis := strconv.FormatInt(ttl.Milliseconds(), 10)
	for _, l := range leases {
		c.add("PEXPIRE", l.id, millis)
	}
	return c.exchange(len(leases), wait)
}

// add adds a command to the request, as an array of strings.
func (c *redisConn) add(words ...string) {
	out := append(strconv.AppendInt(append(c.request, '*'), int64(len(words)), 10), "\r\n"...)
	for _, word := range words {
		out = append(strconv.AppendInt(append(out, '$'), int64(len(word)), 10), "\r\n"...)
		out = append(append(out, word...), "\r\n"...)
	}
	c.request = out
}

// exchange sends the request, which has that many writes, and waits, in one round trip.
func (c *redisConn) exchange(writes int, wait redisWait) error {
	for _, command := range wait.commands {
		c.add(command...)
	}
	_, err := c.conn.Write(c.request)
	c.request = c.request[:0]
	if err != nil {
		return err
	}
	for range writes + wait.lines {
		line, err := c.in.ReadSlice('\n')
		if err != nil {
			return err
		}
		switch string(line) {
		case "+OK\r\n", ":1\r\n", ":2\r\n", "*2\r\n": // numbers count keys or copies; WAITAOF has an array of two
		default:
			return fmt.Errorf("%w: %q", errAnswer, line)
		}
	}
	return nil
}
