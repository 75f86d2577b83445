package main

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"path/filepath"

	"github.com/rollcall/rollcall/internal/loadgen/driver"
)

const (
	instances = 3 // Consul puts no more into a DNS response

	// dnsQuery asks for the A records of web.service.consul.
	dnsQuery = "\x00\x01\x01\x00\x00\x01\x00\x00\x00\x00\x00\x00" + "\x03web\x07service\x06consul\x00" + "\x00\x01\x00\x01"

	// A response has one of these markers for each instance.
	dnsMarker    = "\x00\x04\x0a\x00\x00" // four bytes of data, which begin with 10.0.0
	healthMarker = `"ID":"web-`
)

// consulConfig keeps a server on the loopback, and gives DNS its fastest settings.
const consulConfig = `
	server = true, bootstrap_expect = 3, log_level = "warn", disable_update_check = true
	bind_addr = "127.0.0.1", client_addr = "127.0.0.1", retry_join = [%q], retry_interval = "200ms"
	ports { server = %d, serf_lan = %d, http = %d, dns = %d, serf_wan = -1 }
	performance { raft_multiplier = 1 }
	dns_config { allow_stale = true, use_cache = true, enable_additional_node_meta_txt = false }`

// catalog is three nodes, of which the first serves Consul's HTTP API and DNS.
type catalog struct {
	server
	http, dns string
}

func lookupWorkload() *workload {
	const (
		ourDNS, ourHTTP     = "rollcall, DNS", "rollcall, health/service, stale"
		theirDNS, theirHTTP = "Consul, DNS, use_cache", "Consul, health/service, cached"
		meansCache          = "the queried server's cache, which a blocking query refreshes"
	)
	ours, theirs := &peer{"rollcall", startRollcallCatalog}, &peer{"consul", startConsul}
	return &workload{
		name:  "lookups",
		title: "Lookups",
		about: "32 clients look up a service with three passing instances in a closed loop, on one of three servers: its A records over UDP, " +
			"or `GET /v1/health/service/web?passing` with `stale` or `cached`. Nothing changes, and every response must name all instances.",
		columns: rateColumns(),
		entries: []*entry{
			{ours, ourDNS, handWritten, meansLocal, measureLookups((*catalog).openDNS)},
			{ours, ourHTTP, handWritten, meansLocal, measureLookups(openHealth("stale"))},
			{theirs, theirDNS, handWritten, meansCache, measureLookups((*catalog).openDNS)},
			{theirs, "Consul, health/service, stale", handWritten, meansLocal, measureLookups(openHealth("stale"))},
			{theirs, theirHTTP, handWritten, meansCache, measureLookups(openHealth("cached"))},
		},
		ratios: []ratio{
			{work: "DNS queries for a service", ours: ourDNS, theirs: theirDNS, peer: "Consul", unit: "/s"},
			{work: "healthy instances of a service over HTTP", ours: ourHTTP, theirs: theirHTTP, peer: "Consul", unit: "/s"},
		},
	}
}

func startRollcallCatalog(ctx context.Context, b *bench) (server, error) {
	c := &catalog{http: b.place.port(9), dns: b.place.port(10)}
	var err error
	if c.server, err = startRollcallWith(ctx, b, "--consul-addr", c.http, "--dns-addr", c.dns, "--dns-zone", "consul"); err != nil {
		return c, err
	}
	return c, waitReady(ctx, c, c.register)
}

func startConsul(ctx context.Context, b *bench) (server, error) {
	g, dir, first := &group{}, b.place.dir, b.place.ports
	c := &catalog{g, b.place.port(9), b.place.port(10)}
	http, dns := first+9, first+10
	for n := range clusterSize {
		name, config := fmt.Sprint("c", n), fmt.Sprintf(consulConfig, b.place.port(1), first+2*n, first+2*n+1, http, dns)
		if err := g.start(dir, name, "consul", "agent", "-node", name, "-data-dir", filepath.Join(dir, name), "-hcl", config); err != nil {
			return c, err
		}
		http, dns = -1, -1
	}
	return c, waitReady(ctx, c, c.register)
}

// register registers the instances, each with a passing check, and fails unless the catalog lists them.
func (c *catalog) register(ctx context.Context) error {
	conn, err := dialHTTP(ctx, c.http)
	if err != nil {
		return err
	}
	defer conn.Close()
	for n := 1; n <= instances; n++ {
		body := fmt.Appendf(nil, `{"ID":"web-%d","Name":"web","Address":"10.0.0.%[1]d","Port":%d,"Tags":%s,"Meta":%s,"Check":{"TTL":%q,"Status":"passing"}}`,
			n, recordPort, recordTags, recordMeta, longTTL)
		if _, err := conn.exchange(conn.composeRequest("PUT", "/v1/agent/service/register", body)); err != nil {
			return err
		}
	}
	return checkHealth(conn, "stale")
}

// lookupOpener opens a client that looks up the service.
type lookupOpener func(*catalog, context.Context) (driver.Client, error)

func measureLookups(open lookupOpener) measurement {
	return on(func(ctx context.Context, b *bench, c *catalog) (sample, error) {
		return b.measureClients(ctx, c, b.size.listers, func(ctx context.Context, _ int) (driver.Client, error) { return open(c, ctx) })
	})
}

// openHealth reads in one of Consul's modes.
func openHealth(mode string) lookupOpener {
	return func(c *catalog, ctx context.Context) (driver.Client, error) {
		conn, err := dialHTTP(ctx, c.http)
		if err != nil {
			return nil, err
		}
		return client{func(context.Context) error { return checkHealth(conn, mode) }, conn.Close}, nil
	}
}

func checkHealth(conn *httpConn, mode string) error {
	body, err := conn.exchange(conn.composeRequest("GET", "/v1/health/service/web?passing&"+mode, nil))
	if err != nil {
		return err
	}
	return checkCount(bytes.Count(body, []byte(healthMarker)), instances)
}

func (c *catalog) openDNS(ctx context.Context) (driver.Client, error) {
	conn, err := net.Dial("udp", c.dns)
	if err != nil {
		return nil, err
	}
	conn = bind(ctx, conn)
	query, response := []byte(dnsQuery), make([]byte, 512)
	return client{func(context.Context) error {
		if _, err := conn.Write(query); err != nil {
			return err
		}
		n, err := conn.Read(response)
		if err != nil {
			return err
		}
		return checkCount(bytes.Count(response[:n], []byte(dnsMarker)), instances)
	}, func() { conn.Close() }}, nil
}
