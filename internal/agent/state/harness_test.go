package state

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/netip"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/internal/agent/probe"
	"github.com/rollcall/rollcall/internal/catalog"
)

// bench is a running store in a bubble, on a network without sockets.
type bench struct {
	*Store
	t      *testing.T
	config Config

	netMu   sync.Mutex
	targets map[string]string      // by port: an HTTP status, "refuse", "hang" or "stall"; the default is 200
	scripts map[string][]string    // by port: the targets of the next probes, before the one above applies again
	dials   map[string][]time.Time // by port
	log     bytes.Buffer
}

func inBubble(t *testing.T, dir string, test func(b *bench)) {
	synctest.Test(t, func(t *testing.T) {
		b := &bench{t: t, targets: map[string]string{}, scripts: map[string][]string{}, dials: map[string][]time.Time{}}
		lookup := func(context.Context, string, string) ([]netip.Addr, error) { return nil, errors.New("no such host") }
		b.config = Config{Dir: dir, Node: "n1", Address: "192.0.2.1", Logger: slog.New(slog.NewTextHandler(&b.log, nil)), Network: probe.Network{Lookup: lookup, Dial: b.dial}}
		b.open()
		defer func() { b.Close() }()
		test(b)
	})
}

func (b *bench) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *bench) open() {
	b.t.Helper()
	s, err := Open(b.config)
	b.must(err)
	b.Store = s
	go s.Run(context.Background())
}

// kill ends the store, and continues with a copy of what was on disk before.
func (b *bench) kill() {
	synctest.Wait()
	dir := b.t.TempDir()
	b.must(os.CopyFS(dir, os.DirFS(b.config.Dir)))
	_ = b.Close()
	b.config.Dir = dir
}

func (b *bench) dial(ctx context.Context, _, addr string) (net.Conn, error) {
	_, port, _ := net.SplitHostPort(addr)
	b.netMu.Lock()
	b.dials[port] = append(b.dials[port], time.Now())
	target, count := cmp.Or(b.targets[port], "200"), len(b.dials[port])
	if script := b.scripts[port]; len(script) > 0 {
		target = script[0]
		b.scripts[port] = script[1:]
	}
	b.netMu.Unlock()
	switch target {
	case "refuse":
		return nil, errors.New("refused")
	case "hang":
		<-ctx.Done()
		return nil, ctx.Err()
	case "stall": // as if the agent were stopped
		b.setTarget(port, "200")
		time.Sleep(time.Minute)
		return nil, ctx.Err()
	}
	client, server := net.Pipe()
	go func() {
		defer server.Close()
		if _, err := http.ReadRequest(bufio.NewReader(server)); err == nil {
			fmt.Fprintf(server, "HTTP/1.1 %s X\r\n\r\nprobe %d", target, count)
		}
	}()
	return client, nil
}

func (b *bench) setTarget(port, target string) {
	b.netMu.Lock()
	defer b.netMu.Unlock()
	b.targets[port] = target
}

func (b *bench) setScript(port string, targets ...string) {
	b.netMu.Lock()
	defer b.netMu.Unlock()
	b.scripts[port] = targets
}

func (b *bench) dialsOf(port string) []time.Time {
	b.netMu.Lock()
	defer b.netMu.Unlock()
	return b.dials[port]
}

func sleep(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

func ttlCheck(id string, ttl time.Duration) catalog.Check {
	return catalog.Check{ID: id, Name: id, Type: "ttl", TTL: ttl}
}

func httpCheck(id, port string) catalog.Check {
	return catalog.Check{ID: id, Name: id, Interval: 10 * time.Second, Probe: &catalog.Probe{HTTP: "http://192.0.2.1:" + port}}
}

// key returns the key of a service, or of the node for "".
func (b *bench) key(service string) string {
	if service == "" {
		return catalog.NodeKey(b.config.Node)
	}
	return catalog.ServiceKey(b.config.Node, service)
}

func (b *bench) register(service string, checks ...catalog.Check) error {
	return b.Put(context.Background(), b.key(service), func(e *catalog.Edit) error {
		if e.Record == nil {
			e.Record = &catalog.Record{Service: &catalog.Service{ID: service, Service: "web"}}
		}
		for _, c := range checks {
			e.Record.PutCheck(c)
			e.Restart = append(e.Restart, c.ID)
		}
		return nil
	})
}

func (b *bench) update(key string, change func(*catalog.Edit)) {
	b.t.Helper()
	b.must(b.Update(context.Background(), key, func(e *catalog.Edit) error { change(e); return nil }))
}

func (b *bench) report(id, status, output string) {
	b.t.Helper()
	b.update(b.FindCheckKey(id), func(e *catalog.Edit) {
		c := e.Record.FindCheck(id)
		c.Status, c.Output, c.Expired, e.Restart = status, output, false, []string{id}
	})
}

func (b *bench) maintain(service string) {
	b.update(b.key(service), func(e *catalog.Edit) {
		e.Record.PutCheck(catalog.Check{ID: catalog.MaintenancePrefix + service, Status: catalog.Critical, Notes: "why"})
	})
}

// public returns a check as it is published, or the zero check.
func (b *bench) public(id string) catalog.Check {
	return *cmp.Or(b.Published().Records[b.FindCheckKey(id)].FindCheck(id), &catalog.Check{})
}

// expect takes pairs of a check and its published status, which is "" if it is gone.
func (b *bench) expect(pairs ...string) {
	b.t.Helper()
	for ; len(pairs) > 0; pairs = pairs[2:] {
		if c := b.public(pairs[0]); c.Status != pairs[1] {
			b.t.Fatalf("check %s is %q (%s), want %q", pairs[0], c.Status, c.Output, pairs[1])
		}
	}
}
