package main

import (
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

// centrifugoConfig turns presence on, and leaves all timers and buffers at their defaults.
const centrifugoConfig = `{
	"http_server": {"address": "127.0.0.1", "port": %s},
	"log": {"level": "warn"},
	"usage_stats": {"disabled": true},
	"admin": {"enabled": false},
	"health": {"enabled": true},
	"engine": {"type": "redis", "redis": {"address": %q}},
	"client": {"token": {"hmac_secret_key": %q}},
	"channel": {"without_namespace": {"presence": true, "join_leave": true, "force_push_join_leave": true, "allow_presence_for_subscriber": true}}
}`

// centrifugo is three nodes that share one Redis, which writes nothing to disk. Redis is
// among the processes, and not among the hosts.
type centrifugo struct {
	group
	secret string // signs the tokens
}

func startCentrifugo(ctx context.Context, b *bench) (server, error) {
	c, dir := &centrifugo{secret: rand.Text()}, b.place.dir
	portOf := func(host string) string { return host[strings.LastIndex(host, ":")+1:] }
	redis := b.place.port(clusterSize)
	if err := c.start(dir, "redis", "redis-server", "--port", portOf(redis), "--bind", "127.0.0.1", "--dir", dir, "--save", ""); err != nil {
		return c, err
	}
	if err := waitListening(ctx, c, redis); err != nil {
		return c, err
	}
	for i := range clusterSize {
		name := fmt.Sprintf("centrifugo%d", i)
		file := filepath.Join(dir, name+".json")
		c.hosts = append(c.hosts, b.place.port(i))
		if err := os.WriteFile(file, fmt.Appendf(nil, centrifugoConfig, portOf(c.hosts[i]), redis, c.secret), 0o600); err != nil {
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

// idleCycle lies between the periods of the ping, 25 s, and of the presence update, 27 s. Each
// fires once in it, so their errors of 4 % have opposite signs.
func (c *centrifugo) idleCycle() time.Duration { return 26 * time.Second }

// invite signs with HMAC, the cheapest algorithm that Centrifugo verifies. The claim
// channels subscribes a connection to its room, which saves a round trip.
func (c *centrifugo) invite(_ context.Context, rooms int, order arrivalOrder) (plan, error) {
	people := newPeople(rooms, order, c.hosts)
	for _, p := range people {
		claims := fmt.Sprintf(`"sub":%q,"channels":[%q],"info":{"name":%[1]q}`, p.name, p.Room)
		p.Token = signJWT("HS256", claims, func(text []byte) []byte {
			mac := hmac.New(sha256.New, []byte(c.secret))
			mac.Write(text)
			return mac.Sum(nil)
		})
	}
	return plan{Product: "centrifugo", People: people}, nil
}
