package api

import (
	"fmt"
	"net/http"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/internal/backend/backendtest"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/query"
)

// BenchmarkAliveShared is a page that was encoded before and still holds, from its
// request to its answer; BenchmarkAlive has those that are encoded, too.
func BenchmarkAliveShared(b *testing.B) {
	node := backendtest.New(2_000)
	for _, c := range []struct{ name, query, accept string }{
		{"filter=none/codec=json", "", ""},
		{"filter=none/codec=cbor", "", wire.TypeCBOR},
		{"filter=service/codec=json", "&service=web&tag=eu", ""},
		{"filter=rare/codec=json", "&service=web&tag=us", ""},
		{"fields=3/codec=json", "&fields=id,address,port", ""},
	} {
		for _, limit := range []int{100, 1000} {
			b.Run(fmt.Sprintf("%s/limit=%d", c.name, limit), func(b *testing.B) {
				benchmark(b, node, inquiry{
					method: http.MethodGet, path: fmt.Sprintf("%s?limit=%d%s", wire.PathAlive, limit, c.query), accept: c.accept,
				})
			})
		}
	}
}

// BenchmarkAliveUnchanged is the question of who knows the answer already.
func BenchmarkAliveUnchanged(b *testing.B) {
	a := newAsker(b, backendtest.New(2_000), inquiry{method: http.MethodGet, path: wire.PathAlive + "?limit=1000"})
	if a.ask() != http.StatusOK {
		b.Fatal(a.answer.status)
	}
	a.request.Header.Set("If-None-Match", a.answer.header.Get("Etag"))
	b.ReportAllocs()
	for b.Loop() {
		if a.ask() != http.StatusNotModified {
			b.Fatal(a.answer.status)
		}
	}
}

// BenchmarkLease is one lease, from its request to its answer.
func BenchmarkLease(b *testing.B) {
	node := backendtest.New(2_000)
	for name, accept := range map[string]string{"codec=json": "", "codec=cbor": wire.TypeCBOR} {
		b.Run(name, func(b *testing.B) {
			benchmark(b, node, inquiry{method: http.MethodGet, path: "/v1/leases/" + backendtest.Grant(1000).ID, accept: accept})
		})
	}
}

// BenchmarkReadMail is a page of a mailbox, from its request to its answer.
func BenchmarkReadMail(b *testing.B) {
	node, body := backendtest.New(0), fmt.Appendf(nil, `{"text":"%0190d"}`, 1)
	for i := range 1000 {
		node.Apply(&registry.Send{
			NS: "default", ID: "box", Message: mail.MessageID{byte(i >> 8), byte(i)}, TTL: 3_600_000,
			Body: mail.Body{From: "billing", Data: body},
		})
	}
	for _, limit := range []int{1, 100} {
		b.Run(fmt.Sprintf("limit=%d", limit), func(b *testing.B) {
			benchmark(b, node, inquiry{method: http.MethodGet, path: fmt.Sprintf("/v1/mailboxes/box/messages?after=500&limit=%d", limit)})
			perEach(b, limit, "message")
		})
	}
}

// BenchmarkEncodeEvent is what the hub does once for each event.
func BenchmarkEncodeEvent(b *testing.B) {
	f := backendtest.New(0)
	registered := f.Apply(backendtest.Grant(1)).Events[0]
	left := f.Apply(&registry.Evict{NS: "default", ID: backendtest.Grant(1).ID}).Events[0]
	for name, e := range map[string]*history.Event{"type=registered": &registered, "type=evicted": &left} {
		b.Run(name, func(b *testing.B) {
			b.ReportAllocs()
			size := 0
			for b.Loop() {
				size = len(EncodeEvent(e))
			}
			b.ReportMetric(float64(size), "B/event")
		})
	}
}

// listAlive asks the handler for a page again and again.
func listAlive(b *testing.B, n *backendtest.Node, path string, header http.Header, status int, between func()) {
	b.Helper()
	s, err := New(Config{Node: n})
	if err != nil {
		b.Fatal(err)
	}
	handler := s.Handler()
	req, err := http.NewRequest("GET", "http://127.0.0.1:7700"+path, nil)
	if err != nil {
		b.Fatal(err)
	}
	req.Header = header
	w := &sink{header: http.Header{}}
	b.ReportAllocs()
	for b.Loop() {
		between()
		clear(w.header)
		w.status = http.StatusOK
		req.URL.RawPath = ""
		handler.ServeHTTP(w, req)
		if w.status != status {
			b.Fatal(w.status)
		}
	}
}

// typical fills a node with leases of typical size, a thousand a service, on a
// clock that runs.
func typical(leases int) *backendtest.Node {
	n, start := backendtest.New(0), time.Now()
	n.Mono = func() time.Duration { return time.Since(start) }
	for i := range leases {
		n.Apply(&registry.Grant{
			NS: "default", ID: fmt.Sprintf("%08x-aaaa-bbbb-cccc-dddddddd-%012d", uint32(i)*2654435761, i)[:40], TTL: 10_000,
			Spec: lease.Spec{
				Service: fmt.Sprintf("web-%d", i/1000), Address: "10.0.0.5", Port: 8080,
				Tags: []string{"eu", "v2"}, Meta: []lease.Pair{{Key: "zone", Value: "a"}},
			},
		})
	}
	return n
}

const page1000 = "/v1/alive?service=web-0&limit=1000"

// BenchmarkAlive is a page of 1,000 leases: asked again at once, and after a
// renewal.
func BenchmarkAlive(b *testing.B) {
	n := typical(1000)
	first := n.Rows(query.Query{NS: "default", Service: "web-0", Limit: 1000})
	seq := uint64(0)
	renew := func() { // so that no answer of before is one of now
		seq++
		n.Apply(&registry.Renew{Beats: registry.Beats(nil).Append(first[seq%1000].Epoch, seq)})
	}
	for name, between := range map[string]func(){"again": func() {}, "renewed": renew} {
		b.Run("full/"+name, func(b *testing.B) { listAlive(b, n, page1000, http.Header{}, 200, between) })
		b.Run("fields/"+name, func(b *testing.B) { listAlive(b, n, page1000+"&fields=id,address,port", http.Header{}, 200, between) })
		b.Run("cbor/"+name, func(b *testing.B) {
			listAlive(b, n, page1000, http.Header{"Accept": {"application/cbor"}}, 200, between)
		})
		b.Run("unchanged/"+name, func(b *testing.B) { listAlive(b, n, page1000, http.Header{"If-None-Match": {"*"}}, 304, between) })
	}
}

// BenchmarkAliveOfMany is one page after another of 100,000 leases.
func BenchmarkAliveOfMany(b *testing.B) {
	n := typical(100_000)
	i := 0
	path := func() string { i++; return fmt.Sprintf("service=web-%d&limit=1000", i*7919%100) }
	s, err := New(Config{Node: n})
	if err != nil {
		b.Fatal(err)
	}
	handler := s.Handler()
	w := &sink{header: http.Header{}}
	b.ReportAllocs()
	for b.Loop() {
		req, _ := http.NewRequest("GET", "http://127.0.0.1:7700/v1/alive?"+path(), nil)
		clear(w.header)
		handler.ServeHTTP(w, req)
	}
}

// discardWriter is a response writer that counts the bytes and discards them.
type discardWriter struct {
	header http.Header
	status int
	bytes  int
}

func (n *discardWriter) Header() http.Header { return n.header }

func (n *discardWriter) WriteHeader(status int) { n.status = status }

func (n *discardWriter) Write(b []byte) (int, error) { n.bytes += len(b); return len(b), nil }

func (n *discardWriter) Flush() {}

func (n *discardWriter) SetWriteDeadline(time.Time) error { return nil }

func (n *discardWriter) SetReadDeadline(_ time.Time) error { return nil }

// BenchmarkWatchesBegin measures 200 watches that begin at once on a service with
// 10,000 leases, as after a failover. Meanwhile a command is applied every millisecond,
// of which it reports the slowest.
func BenchmarkWatchesBegin(b *testing.B) {
	const leases, watches = 10_000, 200
	node := backendtest.New(leases)
	server, err := New(Config{Node: node})
	if err != nil {
		b.Fatal(err)
	}
	var slowest atomic.Int64
	end := make(chan struct{})
	var writer sync.WaitGroup
	writer.Go(func() {
		tick := time.NewTicker(time.Millisecond)
		defer tick.Stop()
		for i := 0; ; i++ {
			select {
			case <-end:
				return
			case <-tick.C:
				began := time.Now()
				node.Apply(backendtest.Grant(i % leases))
				slowest.Store(max(slowest.Load(), int64(time.Since(began))))
			}
		}
	})
	b.ReportAllocs()
	for b.Loop() {
		var clients sync.WaitGroup
		for range watches {
			clients.Go(func() {
				r, err := http.NewRequest(http.MethodGet, "http://localhost"+wire.PathWatch+"?service=web", nil)
				if err != nil {
					b.Error(err)
					return
				}
				w := &discardWriter{header: http.Header{}}
				if server.Handler().ServeHTTP(w, r); w.bytes < 300*leases {
					b.Errorf("status %d, %d bytes", w.status, w.bytes)
				}
			})
		}
		clients.Wait()
	}
	close(end)
	writer.Wait()
	b.ReportMetric(float64(slowest.Load())/1e6, "ms/slowest-write")
	b.ReportMetric(float64(watches)*float64(b.N)/b.Elapsed().Seconds(), "watches/s")
}
