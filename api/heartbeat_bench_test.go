package api

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"testing"

	"github.com/rollcall/rollcall/api/internal/backend/backendtest"
	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

// sink is a ResponseWriter that keeps its header map.
type sink struct {
	header http.Header
	status int
}

func (s *sink) Header() http.Header { return s.header }

func (s *sink) WriteHeader(status int) { s.status = status }

func (s *sink) Write(b []byte) (int, error) { return len(b), nil }

type rewinding struct{ bytes.Reader }

func (*rewinding) Close() error { return nil }

// inquiry is a request that a benchmark asks again and again.
type inquiry struct {
	method, path string
	media        string // of the body; "" means JSON
	accept       string
	body         []byte
}

// asker asks one question without a connection: what it takes is what this
// package adds to package http.
type asker struct {
	handler http.Handler
	request *http.Request
	body    []byte
	reader  rewinding
	answer  sink
}

func newAsker(t testing.TB, node Node, q inquiry) *asker {
	t.Helper()
	s, err := New(Config{Node: node})
	if err != nil {
		t.Fatal(err)
	}
	a := &asker{handler: s.Handler(), body: q.body, answer: sink{header: http.Header{}}}
	if a.request, err = http.NewRequest(q.method, "http://127.0.0.1:7700"+q.path, http.NoBody); err != nil {
		t.Fatal(err)
	}
	if q.body != nil {
		a.request.Body, a.request.ContentLength = &a.reader, int64(len(q.body))
		a.request.Header.Set("Content-Type", cmp.Or(q.media, wire.TypeJSON))
	}
	if q.accept != "" {
		a.request.Header.Set("Accept", q.accept)
	}
	return a
}

// ask returns the status of the answer.
func (a *asker) ask() int {
	a.reader.Reset(a.body)
	clear(a.answer.header)
	a.answer.status = http.StatusOK
	a.request.URL.RawPath = ""
	a.handler.ServeHTTP(&a.answer, a.request)
	return a.answer.status
}

// benchmark measures one question.
func benchmark(b *testing.B, node Node, q inquiry) {
	b.Helper()
	a := newAsker(b, node, q)
	b.ReportAllocs()
	for b.Loop() {
		if status := a.ask(); status != http.StatusOK {
			b.Fatal(status)
		}
	}
}

// perEach reports what one of n things in an operation took.
func perEach(b *testing.B, n int, name string) {
	b.Helper()
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/float64(n), "ns/"+name)
}

// inCBOR encodes what a benchmark sends.
func inCBOR(t testing.TB, body any) []byte {
	t.Helper()
	raw, err := codec.MarshalCBOR(body)
	if err != nil {
		t.Fatal(err)
	}
	return raw
}

// BenchmarkHeartbeat is one heartbeat, from its request to its answer.
func BenchmarkHeartbeat(b *testing.B) {
	const path = "/v1/leases/web-000001/heartbeat"
	body := map[string]any{"epoch": 1_700_000_000_000, "seq": 17}
	for name, q := range map[string]inquiry{
		"codec=json":     {body: []byte(`{"epoch":1700000000000,"seq":17}`)},
		"codec=json/rtt": {body: []byte(`{"epoch":1700000000000,"seq":17,"rtt_ms":1.25}`)},
		"codec=cbor":     {body: inCBOR(b, body), media: wire.TypeCBOR, accept: wire.TypeCBOR},
	} {
		q.method, q.path = http.MethodPost, path
		b.Run(name, func(b *testing.B) { benchmark(b, backendtest.New(0), q) })
	}
}

// BenchmarkHeartbeats is a batch, from its request to its answer.
func BenchmarkHeartbeats(b *testing.B) {
	for _, n := range []int{16, 1000, 10_000} {
		var packed registry.Beats
		var batch wire.Heartbeats
		for i := range uint64(n) {
			packed = packed.Append(1_700_000_000_000+i, 17+i)
			batch.Beats = append(batch.Beats, [2]uint64{1_700_000_000_000 + i, 17 + i})
		}
		text, _ := json.Marshal(batch)
		for name, q := range map[string]inquiry{
			"json":   {body: text},
			"cbor":   {body: inCBOR(b, batch), media: wire.TypeCBOR},
			"binary": {body: packed, media: wire.TypeBeats},
		} {
			q.method, q.path = http.MethodPost, wire.PathHeartbeats
			b.Run(fmt.Sprintf("codec=%s/beats=%d", name, n), func(b *testing.B) {
				benchmark(b, backendtest.New(0), q)
				perEach(b, n, "beat")
			})
		}
	}
}

// BenchmarkRegistration is one registration, from its request to its answer.
func BenchmarkRegistration(b *testing.B) {
	const path = wire.PathLeases + "/web-000001"
	var body map[string]any
	if err := json.Unmarshal([]byte(someRegistration), &body); err != nil {
		b.Fatal(err)
	}
	body["ttl_ms"], body["port"] = 10_000, 8080 // not floats
	for name, q := range map[string]inquiry{
		"codec=json": {body: []byte(someRegistration)},
		"codec=cbor": {body: inCBOR(b, body), media: wire.TypeCBOR, accept: wire.TypeCBOR},
	} {
		q.method, q.path = http.MethodPut, path
		b.Run(name, func(b *testing.B) { benchmark(b, backendtest.New(0), q) })
	}
}
