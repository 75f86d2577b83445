package main

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"fmt"
	"net"
	"strconv"
	"strings"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/rollcall/rollcall/internal/tools/loadgen/driver"
)

// redisServer is one process that runs Debian's package.
type redisServer struct{ group }

// startRedis starts Redis with its append-only file, which it syncs as fsync says.
// Snapshots are off, because Redis would write them during a measurement.
func startRedis(fsync string) func(context.Context, *bench) (server, error) {
	return func(ctx context.Context, b *bench) (server, error) {
		r := &redisServer{group{hosts: []string{b.place.port(0)}}}
		dir, err := b.place.newDir("redis")
		if err != nil {
			return r, err
		}
		_, port, _ := strings.Cut(r.hosts[0], ":")
		err = r.start(dir, "redis", "redis-server", "--port", port, "--bind", "127.0.0.1", "--dir", dir,
			"--appendonly", "yes", "--appendfsync", fsync, "--save", "")
		if err != nil {
			return r, err
		}
		return r, waitReady(ctx, r, func(ctx context.Context) error {
			c := r.dial()
			defer c.Close()
			return c.Ping(ctx).Err()
		})
	}
}

// dial makes a client with one connection.
func (r *redisServer) dial() *redis.Client {
	return redis.NewClient(&redis.Options{
		Addr: r.hosts[0], Protocol: 2, PoolSize: 1, MaxRetries: -1, ReadTimeout: time.Minute, DisableIdentity: true,
	})
}

func (r *redisServer) findLeader(context.Context) (int, error) { return 0, nil }

func (r *redisServer) openWriter(ctx context.Context, _ int) (writer, error) {
	c := r.dial()
	return &redisWriter{c}, c.Ping(ctx).Err()
}

// redisWriter writes over one connection. In Redis a lease is a key with a TTL.
type redisWriter struct{ client *redis.Client }

func (w *redisWriter) Close() { w.client.Close() }

func (w *redisWriter) grant(ctx context.Context, id string, ttl time.Duration) (lease, error) {
	class, _, _ := strings.Cut(id, "-")
	return lease{id: id}, w.client.Set(ctx, id, leaseValue(class), ttl).Err()
}

func (w *redisWriter) end(ctx context.Context, l lease) error { return w.client.Del(ctx, l.id).Err() }

func (r *redisServer) renewOnce(ctx context.Context, leases []lease, ttl time.Duration) ([]time.Time, error) {
	c, err := r.dialRenewals(ctx, leases, ttl)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	return renewPipelined(ctx, c, len(leases))
}

// openLister lists as a user of Redis has to: it finds the keys, then their values.
func (r *redisServer) openLister(_ context.Context, _ int, class string, _ consistency, want int) (driver.Client, error) {
	c := r.dial()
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
func (r *redisServer) watch(ctx context.Context, _ int, class string, ready func(), seen func(change)) error {
	c := r.dial()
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

// redisConn is one connection that sends its commands in turn, over and over. Like the
// connections of `rollcall bench`, it costs little beside the server under test. It knows
// only a part of Redis's protocol (RESP 2): a command is an array of strings, and each
// answer is one line that holds an integer.
type redisConn struct {
	conn net.Conn
	in   *bufio.Reader
	out  *bufio.Writer
	next func() []byte // returns the next command
}

func (r *redisServer) openRenewals(ctx context.Context, _ int, leases []lease) (driver.Pipeline, error) {
	return r.dialRenewals(ctx, leases, longTTL)
}

// dialRenewals opens a connection that gives the leases a TTL, one after the other.
func (r *redisServer) dialRenewals(ctx context.Context, leases []lease, ttl time.Duration) (*redisConn, error) {
	conn, err := dial(ctx, r.hosts[0])
	if err != nil {
		return nil, err
	}
	var commands [][]byte
	for _, l := range leases {
		commands = append(commands, encodeCommand("PEXPIRE", l.id, strconv.FormatInt(ttl.Milliseconds(), 10)))
	}
	return &redisConn{conn: conn, in: bufio.NewReader(conn), out: bufio.NewWriterSize(conn, 16<<10), next: inTurn(commands)}, nil
}

func encodeCommand(words ...string) []byte {
	out := fmt.Appendf(nil, "*%d\r\n", len(words))
	for _, word := range words {
		out = fmt.Appendf(out, "$%d\r\n%s\r\n", len(word), word)
	}
	return out
}

func (c *redisConn) Close() { c.conn.Close() }

func (c *redisConn) Send() error {
	_, err := c.out.Write(c.next())
	return err
}

func (c *redisConn) Flush() error { return c.out.Flush() }

// Receive fails unless the answer is 1, which says that the key was there.
func (c *redisConn) Receive() error {
	line, err := c.in.ReadSlice('\n')
	if err != nil {
		return err
	}
	if !bytes.Equal(line, []byte(":1\r\n")) {
		return fmt.Errorf("%w: %s", errAnswer, strconv.Quote(string(line)))
	}
	return nil
}
