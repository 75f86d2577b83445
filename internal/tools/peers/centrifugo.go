package main

import (
	"bytes"
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"
)

var centrifugoPeer = &peer{"centrifugo", startCentrifugo}

// centrifugoConfig has the documented settings that save memory for many connections: a
// small read buffer and pooled write buffers. presence_hash_field_ttl gains nothing here.
const centrifugoConfig = `{
	"http_server": {"address": "127.0.0.1", "port": %s},
	"log": {"level": "warn"},
	"usage_stats": {"disabled": true},
	"admin": {"enabled": false},
	"health": {"enabled": true},
	"engine": {"type": "redis", "redis": {"address": %q}},
	"websocket": {"read_buffer_size": 512, "use_write_buffer_pool": true},
	"client": {"token": {"hmac_secret_key": %q}, "ping_interval": %q, "presence_update_interval": %[4]q, "pong_timeout": %q},
	"channel": {"without_namespace": {"presence": true, "join_leave": true, "force_push_join_leave": true, "allow_presence_for_subscriber": true}}
}`

// centrifugo is three nodes that share one Redis, which writes nothing to disk. Redis is
// among the processes, and not among the hosts.
type centrifugo struct {
	group
	secret string // signs the tokens
}

func startCentrifugo(ctx context.Context, b *bench) (server, error) {
	c := &centrifugo{secret: rand.Text()}
	dir, err := b.place.newDir("centrifugo")
	if err != nil {
		return c, err
	}
	portOf := func(host string) string { return host[strings.LastIndex(host, ":")+1:] }
	redis := b.place.port(clusterSize)
	if err := c.start(dir, "redis", "redis-server", "--port", portOf(redis), "--bind", "127.0.0.1", "--dir", dir, "--save", ""); err != nil {
		return c, err
	}
	if err := waitListening(ctx, c, redis); err != nil {
		return c, err
	}
	pongTimeout := min(8*time.Second, b.size.idlePeriod*9/10) // its default, but it must be below the interval
	for i := range clusterSize {
		name := fmt.Sprintf("centrifugo%d", i)
		file := filepath.Join(dir, name+".json")
		c.hosts = append(c.hosts, b.place.port(i))
		if err := os.WriteFile(file, fmt.Appendf(nil, centrifugoConfig, portOf(c.hosts[i]), redis, c.secret, b.size.idlePeriod, pongTimeout), 0o600); err != nil {
			return c, err
		}
		if err := c.start(dir, name, "centrifugo", "--config", file); err != nil {
			return c, err
		}
	}
	return c, waitReady(ctx, c, c.checkHealth)
}

func (c *centrifugo) checkHealth(ctx context.Context) error {
	for _, host := range c.hosts {
		conn, err := dialHTTP(ctx, host)
		if err != nil {
			return err
		}
		_, err = conn.exchange(conn.composeRequest("GET", "/health", nil))
		conn.Close()
		if err != nil {
			return err
		}
	}
	return nil
}

// signTokens signs with HMAC, the cheapest algorithm that Centrifugo verifies. The claim
// channels subscribes a connection to its room, which saves a round trip.
func (c *centrifugo) signTokens(_ context.Context, people []*person) error {
	for _, p := range people {
		claims := fmt.Sprintf(`"sub":%q,"channels":[%q],"info":{"name":"Person %d"}`, p.name, p.room, p.number)
		p.token = signJWT("HS256", claims, func(text []byte) []byte {
			mac := hmac.New(sha256.New, []byte(c.secret))
			mac.Write(text)
			return mac.Sum(nil)
		})
	}
	return nil
}

// visit speaks Centrifugo's JSON protocol, in which a frame has one message on each line.
func (c *centrifugo) visit(ctx context.Context, p *person) error {
	s, err := dialSocket(ctx, c.hosts[p.node], "/connection/websocket")
	if err != nil {
		return err
	}
	defer s.Close()
	if err := s.sendf(`{"connect":{"token":"%s","name":"js"},"id":1}`, p.token); err != nil {
		return err
	}
	for {
		frame, err := s.receive()
		if err != nil {
			return err
		}
		for message := range bytes.Lines(frame) {
			if err := handleCentrifugo(s, p, message); err != nil {
				return err
			}
		}
	}
}

func handleCentrifugo(s *socket, p *person, message []byte) error {
	switch {
	case bytes.HasPrefix(message, []byte(`{}`)): // a ping
		p.crowd.heartbeats.Add(1)
		return s.sendf(`{}`)
	case bytes.HasPrefix(message, []byte(`{"id":1,"connect":`)):
		return s.sendf(`{"presence":{"channel":"%s"},"id":2}`, p.room)
	case bytes.HasPrefix(message, []byte(`{"id":2,"presence":`)):
		p.noteList()
	case !bytes.Contains(message, []byte(`"join":`)): // an error, or a member that has left
		return fmt.Errorf("%w: %s", errAnswer, message)
	}
	return p.noteMembers(message, `"user":"`+personPrefix)
}
