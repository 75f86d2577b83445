package rest

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"net/http/httptest"
	"net/url"
	"reflect"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promhttp"
	"pgregory.net/rapid"

	"github.com/rollcall/rollcall/api/internal/backend/backendtest"
	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/pagecache"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/query"
)

// holdAll puts every lease on hold, as the leader does when many fall silent at once.
func holdAll(n *backendtest.Node, reason string) {
	for _, ns := range []string{"default", "other"} {
		hold := registry.Hold{Term: 1, NS: ns, Reason: reason, MaxMS: 1000, RestMS: 1000}
		for _, row := range n.Rows(query.Query{NS: ns, Limit: 1000}) {
			hold.Expirations = append(hold.Expirations, expiry.Expiration{Epoch: row.Epoch, Seq: row.Seq})
		}
		n.Apply(&hold)
	}
}

// fatalTester has what testing.TB and rapid.T share.
type fatalTester interface {
	Helper()
	Fatal(...any)
}

// lists is the handlers of a node, with the registry of their metrics.
type lists struct {
	*Lists
	registry *prometheus.Registry
}

func newLists(t fatalTester, n *backendtest.Node) lists {
	t.Helper()
	reg := prometheus.NewRegistry()
	s, err := ops.New(ops.Config{Node: n, Registry: reg})
	if err != nil {
		t.Fatal(err)
	}
	return lists{NewLists(s), reg}
}

// get serves GET /v1/alive with a query.
func get(t fatalTester, s lists, raw string, header http.Header) *httptest.ResponseRecorder {
	t.Helper()
	w := httptest.NewRecorder()
	r := exchange.NewRequest(s.Service, w, httptest.NewRequest("GET", "/v1/alive?"+raw, nil))
	defer r.Release()
	r.HTTP.Header, r.NS, r.Query = header, "default", params.Query{Values: r.HTTP.URL.Query()}
	response, err := s.GetAlive(context.Background(), r)
	if err != nil {
		t.Fatal(err)
	}
	r.DescribeView()
	r.Write(response, true)
	return w
}

// encodeUnshared encodes the answer to GET /v1/alive without the cache: it copies each
// lease and uses package encoding/json.
func encodeUnshared(t fatalTester, s lists, n *backendtest.Node, raw string) (body []byte, tag string) {
	t.Helper()
	values, err := url.ParseQuery(raw)
	if err != nil {
		t.Fatal(err)
	}
	q, err := parseAlive(&exchange.Request{Query: params.Query{Values: values}, NS: "default"})
	if err != nil {
		t.Fatal(err)
	}
	page := wire.AlivePage{Alive: []wire.Lease{}}
	next := ""
	n.View(func(r *registry.Replica, mono time.Duration) {
		q.Now = r.ClusterNow(mono)
		list := r.Query().List(q.Query)
		for i := range list.Leases {
			page.Alive = append(page.Alive, s.ShowLive(&list.Leases[i], r, mono))
		}
		page.Revision, page.Count, next = r.Revision(), len(page.Alive), list.Next
	})
	if next != "" {
		first := q.cursor.Revision
		if first == 0 {
			first = page.Revision
		}
		page.NextCursor = params.PageCursor{After: next, Revision: first}.Encode(q.question)
	}
	var shown any = page
	if q.fields != nil {
		shown = render.Project(page, q.fields)
	}
	if body, err = codec.EncodeJSON(shown); err != nil {
		t.Fatal(err)
	}
	return body, aliveTag(&q, page.Alive, next)
}

// pagesSent returns how many pages were sent, by the label source of the metric.
func pagesSent(t fatalTester, s lists, source string) (n int) {
	t.Helper()
	w := httptest.NewRecorder()
	promhttp.HandlerFor(s.registry, promhttp.HandlerOpts{}).ServeHTTP(w, httptest.NewRequest("GET", "/", nil))
	_, value, found := strings.Cut(w.Body.String(), "\nrollcall_alive_pages_total"+`{source="`+source+`"} `)
	if _, err := fmt.Sscan(value, &n); !found || err != nil {
		t.Fatal("no count of pages in /metrics: ", err)
	}
	return n
}

// pagesModel changes a node at random, and compares the pages of its server with newly
// encoded ones.
type pagesModel struct {
	*backendtest.Node
	server   lists
	maxBytes int
	now      time.Duration
	epochs   map[string]uint64
	seqs     map[uint64]uint64
}

func newPagesModel(t *rapid.T) *pagesModel {
	m := &pagesModel{Node: backendtest.New(0), epochs: make(map[string]uint64), seqs: make(map[uint64]uint64)}
	m.Mono = func() time.Duration { return m.now }
	m.Replica.Expiry().Tick(0)
	m.maxBytes = rapid.SampledFrom([]int{pagecache.MaxBytes, 4096, 0}).Draw(t, "most")
	m.server = newLists(t, m.Node)
	m.server.pages = pagecache.New(m.maxBytes)
	return m
}

func (m *pagesModel) id(t *rapid.T) string {
	return rapid.SampledFrom([]string{"a", "b", "c", "d", "e"}).Draw(t, "id")
}

func (m *pagesModel) Grant(t *rapid.T) {
	id := m.id(t)
	g := &registry.Grant{NS: "default", ID: id, TTL: 1000, Spec: lease.Spec{Service: rapid.SampledFrom([]string{"web", "db"}).Draw(t, "service")}}
	m.epochs[id] = m.Apply(g).Results[0].Lease.Epoch
}

func (m *pagesModel) Renew(t *rapid.T) {
	epoch := m.epochs[m.id(t)]
	m.seqs[epoch]++
	m.Apply(&registry.Renew{Beats: registry.Beats(nil).Append(epoch, m.seqs[epoch])})
}

func (m *pagesModel) Drain(t *rapid.T) {
	id := m.id(t)
	m.Apply(&registry.Patch{NS: "default", ID: id, Epoch: m.epochs[id], State: new(lease.Draining)})
}

func (m *pagesModel) Leave(t *rapid.T) {
	id := m.id(t)
	m.Apply(&registry.Leave{NS: "default", ID: id, Epoch: m.epochs[id]})
}

// Flap registers an id so often that it counts as flapping.
func (m *pagesModel) Flap(t *rapid.T) {
	id := m.id(t)
	for range 5 {
		m.epochs[id] = m.Apply(&registry.Grant{NS: "default", ID: id, TTL: 1000}).Results[0].Lease.Epoch
	}
}

func (m *pagesModel) Hold(*rapid.T) { holdAll(m.Node, "many") }

// Pass advances the clock by 0 to 45 ms, so by less than a tick or more.
func (m *pagesModel) Pass(t *rapid.T) {
	m.now += time.Duration(rapid.IntRange(0, 45).Draw(t, "ms")) * time.Millisecond
	m.Wall += rapid.Int64Range(0, 45).Draw(t, "wall")
	m.Replica.Expiry().Tick(m.now)
}

// Restore replaces the replica by a new one with the same index.
func (m *pagesModel) Restore(*rapid.T) {
	was := m.Replica.Index()
	m.Replica = registry.NewReplica("n1")
	m.Replica.Expiry().Tick(m.now)
	for i := range was {
		m.Apply(&registry.Grant{NS: "default", ID: fmt.Sprint("new", i%3), TTL: 1000})
	}
}

// Read requests a page, and requests it again, perhaps after some time.
func (m *pagesModel) Read(t *rapid.T) {
	raw := rapid.SampledFrom([]string{"", "service=web", "limit=1", "fields=id,expires_in_ms", "flapping=true", "state=draining,held", "second"}).Draw(t, "query")
	if raw == "second" {
		raw = m.secondPageQuery(t)
	}
	m.compareAnswers(t, raw)
	if rapid.Bool().Draw(t, "later") {
		m.Pass(t)
	}
	m.compareAnswers(t, raw)
}

func (m *pagesModel) compareAnswers(t *rapid.T, raw string) {
	want, tag := encodeUnshared(t, m.server, m.Node, raw)
	header := http.Header{}
	given := rapid.SampledFrom([]string{"", `W/"old"`, tag}).Draw(t, "If-None-Match")
	if given != "" {
		header.Set("If-None-Match", given)
	}
	got := get(t, m.server, raw, header)
	if got.Header().Get("Etag") != tag || got.Header().Get(wire.HeaderRevision) != fmt.Sprint(m.Replica.Revision()) {
		t.Fatalf("headers %v, want ETag %s and revision %d", got.Header(), tag, m.Replica.Revision())
	}
	if given == tag {
		if got.Code != http.StatusNotModified || got.Body.Len() > 0 {
			t.Fatalf("%d with %q, want 304", got.Code, got.Body)
		}
		return
	}
	m.comparePages(t, got.Body.Bytes(), want)
}

// secondPageQuery returns the query for a second page, whose cursor names one of two
// revisions for the first page.
func (m *pagesModel) secondPageQuery(t *rapid.T) string {
	q, err := parseAlive(&exchange.Request{Query: params.Query{Values: url.Values{params.Limit: {"1"}}}, NS: "default"})
	if err != nil {
		t.Fatal(err)
	}
	c := params.PageCursor{After: "a", Revision: rapid.Uint64Range(0, min(1, m.Replica.Revision())).Draw(t, "first page")}
	return "limit=1&cursor=" + c.Encode(q.question)
}

// comparePages checks that a page equals a newly encoded one, except that its
// expires_in_ms may be up to one tick older.
func (m *pagesModel) comparePages(t *rapid.T, got, want []byte) {
	g, gLeft := splitTimes(t, got)
	f, fLeft := splitTimes(t, want)
	if !bytes.Equal(g, f) {
		t.Fatalf("got\n%s\nwant\n%s", got, want)
	}
	for i := range fLeft {
		if older := gLeft[i] - fLeft[i]; older < 0 || older > float64(expiry.TickEvery.Milliseconds()) {
			t.Fatalf("expires_in_ms is %v ms old:\n%s\nfresh\n%s", older, got, want)
		}
	}
}

// splitTimes returns a page without the members that change with time alone, and its
// values of expires_in_ms.
func splitTimes(t *rapid.T, body []byte) (rest []byte, left []float64) {
	var page map[string]any
	if err := json.Unmarshal(body, &page); err != nil {
		t.Fatalf("%s: %v", body, err)
	}
	for _, l := range page["alive"].([]any) {
		lease := l.(map[string]any)
		if ms, ok := lease["expires_in_ms"].(float64); ok {
			left = append(left, ms)
		}
		delete(lease, "expires_in_ms")
		delete(lease, "late")
	}
	rest, err := json.Marshal(page)
	if err != nil {
		t.Fatal(err)
	}
	return rest, left
}

// TestSharedPagesAreFresh checks that a page from the cache equals a newly encoded one,
// whatever happened before.
func TestSharedPagesAreFresh(t *testing.T) {
	shared := 0
	rapid.Check(t, func(t *rapid.T) {
		m := newPagesModel(t)
		t.Repeat(map[string]func(*rapid.T){
			"grant": m.Grant, "renew": m.Renew, "drain": m.Drain, "leave": m.Leave, "flap": m.Flap, "hold": m.Hold,
			"pass": m.Pass, "restore": m.Restore, "read": m.Read, "again": m.Read,
		})
		shared += pagesSent(t, m.server, "shared")
		if n := m.server.pages.Bytes(); n > m.maxBytes {
			t.Fatalf("the cache keeps %d bytes", n)
		}
	})
	if shared == 0 {
		t.Error("no page was ever shared")
	}
}

// TestSharedPagesHaveAcknowledgedWrites reads pages from many goroutines while a lease
// is renewed. Each page must show every renewal that was acknowledged before its
// request.
func TestSharedPagesHaveAcknowledgedWrites(t *testing.T) {
	n, start := backendtest.New(100), time.Now()
	n.Mono = func() time.Duration { return time.Since(start) }
	s := newLists(t, n)
	epoch := n.Rows(query.Query{NS: "default", Limit: 1})[0].Epoch
	var acknowledged atomic.Uint64
	var readers sync.WaitGroup
	for range 8 {
		readers.Go(func() {
			for range 50 {
				before := acknowledged.Load()
				var page wire.AlivePage
				body := get(t, s, "limit=1000", http.Header{}).Body.Bytes()
				if err := json.Unmarshal(body, &page); err != nil || len(page.Alive) != 100 || page.Alive[0].Seq < before {
					t.Errorf("after seq %d: %v in %d bytes: %.300s", before, err, len(body), body)
					return
				}
			}
		})
	}
	for seq := uint64(1); seq <= 200; seq++ {
		n.Apply(&registry.Renew{Beats: registry.Beats(nil).Append(epoch, seq)})
		acknowledged.Store(seq)
		get(t, s, "limit=1000", http.Header{})
	}
	readers.Wait()
	encoded, shared := pagesSent(t, s, "encoded"), pagesSent(t, s, "shared")
	if encoded+shared != 600 || shared == 0 {
		t.Errorf("%d pages were encoded and %d shared, of 600", encoded, shared)
	}
}

// odd are texts that an encoder may stumble over.
var odd = []string{
	"", "a", "web-1", `"`, `\`, "<a href='x'>&amp;", "\x00\x01\b\t\n\f\r\x1f\x7f", "zoë", "日本", "\u2028\u2029", "\xff\xc3", "\U0001f600", "\ufffd",
}

func drawText(t *rapid.T, label string) string {
	return rapid.OneOf(rapid.SampledFrom(odd), rapid.String()).Draw(t, label)
}

func drawSpec(t *rapid.T) lease.Spec {
	spec := lease.Spec{Service: "web", Address: drawText(t, "address"), Port: uint16(rapid.IntRange(0, math.MaxUint16).Draw(t, "port"))}
	for range rapid.IntRange(0, 3).Draw(t, "tags") {
		spec.Tags = append(spec.Tags, drawText(t, "tag"))
	}
	for range rapid.IntRange(0, 3).Draw(t, "pairs") {
		spec.Meta = append(spec.Meta, lease.Pair{Key: drawText(t, "key"), Value: drawText(t, "value")})
	}
	return spec
}

func fieldNames() (names []string) {
	for f := range reflect.TypeFor[wire.Lease]().Fields() {
		if name, _, _ := strings.Cut(f.Tag.Get("json"), ","); name != "certificate" {
			names = append(names, name)
		}
	}
	return names
}

// TestRowsAreWrittenAsLeases: a list is byte for byte what package
// encoding/json makes of the leases, whatever their holders say of themselves.
func TestRowsAreWrittenAsLeases(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		n := backendtest.New(0)
		s := newLists(t, n)
		n.Wall = rapid.OneOf(rapid.Int64Range(0, 1<<53), rapid.Just(int64(1_795_000_000_007))).Draw(t, "wall")
		for range rapid.IntRange(0, 5).Draw(t, "leases") {
			ns := rapid.SampledFrom([]string{"default", "other"}).Draw(t, "ns")
			id := rapid.StringMatching(`[a-zA-Z0-9._~:@+|='#-]{1,12}`).Draw(t, "id")
			l := n.Apply(&registry.Grant{NS: ns, ID: id, TTL: uint32(rapid.IntRange(1, math.MaxUint32).Draw(t, "ttl")), Spec: drawSpec(t)}).Results[0].Lease
			n.Wall += rapid.Int64Range(0, 5000).Draw(t, "later")
			n.Apply(&registry.Renew{Beats: registry.Beats(nil).Append(l.Epoch, rapid.Uint64Range(1, 1_000_000).Draw(t, "seq"))})
			if rapid.Bool().Draw(t, "drains") {
				n.Apply(&registry.Patch{NS: ns, ID: id, Epoch: l.Epoch, State: new(lease.Draining)})
			}
			if rapid.Bool().Draw(t, "measured") {
				s.RTTs.Add(l.NS, l.Epoch, rapid.Float64Range(0, math.MaxFloat32).Draw(t, "rtt"))
			}
		}
		if rapid.Bool().Draw(t, "held") {
			holdAll(n, drawText(t, "reason"))
		}
		raw := rapid.SampledFrom([]string{"", "limit=2", "service=web&state=held", "prefix=a", "fields=id", "fields=id,address,port", "limit=1&fields=" + strings.Join(fieldNames(), ",")}).Draw(t, "query")
		want, tag := encodeUnshared(t, s, n, raw)
		got := get(t, s, raw, http.Header{})
		if got.Body.String() != string(want) {
			t.Fatalf("got\n%s\nwant\n%s", got.Body, want)
		}
		if got.Header().Get("Etag") != tag {
			t.Fatalf("ETag %s, want %s", got.Header().Get("Etag"), tag)
		}
	})
}
