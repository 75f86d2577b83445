package api_test

import (
	"bufio"
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/fxamacker/cbor/v2"
	"github.com/getkin/kin-openapi/openapi3"
	"github.com/getkin/kin-openapi/openapi3filter"
	"github.com/getkin/kin-openapi/routers"
	"github.com/getkin/kin-openapi/routers/gorillamux"
	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/docs"
	"github.com/rollcall/rollcall/internal/tools/testenv"
	"go.yaml.in/yaml/v3"
)

// closedDocument returns docs/openapi.yaml with closed responses, so that a test notices a field that the file lacks.
func closedDocument(text []byte) []byte {
	var document any
	if err := yaml.Unmarshal(text, &document); err != nil {
		panic(err)
	}

	closeObjects(document)
	text, _ = json.Marshal(document)
	return text
}

func closeObjects(value any) {
	switch value := value.(type) {
	case []any:
		for _, item := range value {
			closeObjects(item)
		}
	case map[string]any:
		if value["properties"] != nil && value["additionalProperties"] == nil {
			value["additionalProperties"] = false
		}
		for key, member := range value {
			if key != "Problem" && key != "allOf" { // each part of a problem has only some of its fields
				closeObjects(member)
			}
		}
	}
}

// document loads docs/openapi.yaml once, and tells kin-openapi of our formats.
var document = sync.OnceValues(func() (*openapi3.T, routers.Router) {
	doc, err := openapi3.NewLoader().LoadFromData(closedDocument(docs.OpenAPI))
	if err != nil {
		panic(err)
	}
	openapi3filter.RegisterBodyDecoder(wire.TypeCBOR, decodeCBOR)
	openapi3filter.RegisterBodyDecoder(wire.TypeBeats, openapi3filter.FileBodyDecoder)
	openapi3filter.RegisterBodyDecoder("application/openmetrics-text", openapi3filter.FileBodyDecoder)
	openapi3filter.RegisterBodyDecoder("application/yaml", openapi3filter.FileBodyDecoder)
	openapi3filter.RegisterBodyDecoder("text/html", openapi3filter.FileBodyDecoder)
	router, err := gorillamux.NewRouter(doc)
	if err != nil {
		panic(err)
	}
	return doc, router
})

// decodeCBOR shows a CBOR body as the JSON that it stands for.
func decodeCBOR(body io.Reader, _ http.Header, _ *openapi3.SchemaRef, _ openapi3filter.EncodingFn) (any, error) {
	data, err := io.ReadAll(body)
	if err != nil {
		return nil, err
	}
	var v map[string]any
	if err := cbor.Unmarshal(data, &v); err != nil {
		return nil, err
	}
	text, err := json.Marshal(stringKeys(v))
	if err != nil {
		return nil, err
	}
	dec := json.NewDecoder(bytes.NewReader(text))
	dec.UseNumber()
	var plain any
	err = dec.Decode(&plain)
	return plain, err
}

func stringKeys(v any) any {
	switch v := v.(type) {
	case map[any]any:
		m := make(map[string]any, len(v))
		for k, item := range v {
			m[fmt.Sprint(k)] = stringKeys(item)
		}
		return m
	case map[string]any:
		for k, item := range v {
			v[k] = stringKeys(item)
		}
	case []any:
		for i, item := range v {
			v[i] = stringKeys(item)
		}
	}
	return v
}

// client sends requests to a server and checks what every answer must have.
type client struct {
	t    testing.TB
	base string
	http *http.Client
	api  *api.Server
}

func serve(t testing.TB, c api.Config) *client {
	t.Helper()
	s, err := api.New(c)
	if err != nil {
		t.Fatal(err)
	}
	if n, ok := c.Node.(*node); ok {
		n.run(t)
	}
	server := httptest.NewUnstartedServer(s.Handler())
	server.Config = s.HTTPServer()
	server.Listener = s.Listener(server.Listener, api.ListenerConfig{})
	server.Start()
	t.Cleanup(server.Close)
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
		defer cancel()
		if err := s.Close(ctx); err != nil {
			t.Errorf("close: %v", err)
		}
	})
	return &client{t: t, base: server.URL, http: server.Client(), api: s}
}

// dial returns a connection of its own, closed at the end of the test, on which
// everything has to be done within a time.
func (c *client) dial(within time.Duration) net.Conn {
	c.t.Helper()
	conn, err := net.Dial("tcp", strings.TrimPrefix(c.base, "http://"))
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { conn.Close() })
	conn.SetDeadline(time.Now().Add(within))
	return conn
}

// reply is an answer whose body was read.
type reply struct {
	*http.Response
	t    testing.TB
	body []byte
}

// option changes a request before it is sent.
type option func(*http.Request)

func header(name, value string) option {
	return func(r *http.Request) { r.Header.Add(name, value) }
}

func host(name string) option { return func(r *http.Request) { r.Host = name } }

// do sends a JSON body, none when it is "".
func (c *client) do(method, path, body string, options ...option) *reply {
	c.t.Helper()
	if body != "" {
		options = append([]option{header("Content-Type", wire.TypeJSON)}, options...)
	}
	return c.send(method, path, []byte(body), options...)
}

func (c *client) send(method, path string, body []byte, options ...option) *reply {
	c.t.Helper()
	var reader io.Reader
	if len(body) > 0 {
		reader = bytes.NewReader(body)
	}
	req, err := http.NewRequest(method, c.base+path, reader)
	if err != nil {
		c.t.Fatal(err)
	}
	for _, option := range options {
		option(req)
	}
	resp, err := c.http.Do(req)
	if err != nil {
		c.t.Fatal(err)
	}
	defer resp.Body.Close()
	got, err := io.ReadAll(resp.Body)
	if err != nil {
		c.t.Fatal(err)
	}
	r := &reply{resp, c.t, got}
	c.check(req, body, r)
	return r
}

// check checks the headers of an answer, its problem if it has one, and that the exchange
// fits docs/openapi.yaml.
func (c *client) check(req *http.Request, body []byte, r *reply) {
	c.t.Helper()
	if r.Header.Get(wire.HeaderNode) != "n1" || r.Header.Get(wire.HeaderRequestID) == "" {
		c.t.Errorf("%s %s: no %s or %s: %v", req.Method, req.URL, wire.HeaderNode, wire.HeaderRequestID, r.Header)
	}
	if r.StatusCode >= 400 && req.Method != http.MethodHead {
		r.checkProblem()
	}
	if err := fitsDocument(req, body, r); err != nil {
		c.t.Errorf("%s %s: %v\n%s", req.Method, req.URL, err, r.body)
	}
}

// asDocumented returns a body without what the text of the document allows and its schemas
// do not: a byte-order mark, and members that are null.
func asDocumented(body []byte) []byte {
	body = bytes.TrimPrefix(body, []byte("\ufeff"))
	var members map[string]json.RawMessage
	if json.Unmarshal(body, &members) != nil || !bytes.Contains(body, []byte("null")) {
		return body
	}
	maps.DeleteFunc(members, func(name string, v json.RawMessage) bool { return name != "body" && string(v) == "null" })
	body, _ = json.Marshal(members)
	return body
}

// fitsDocument validates an answer, and the request where it was accepted.
func fitsDocument(req *http.Request, body []byte, r *reply) error {
	_, router := document()
	again := req.Clone(context.Background())
	again.Body = io.NopCloser(bytes.NewReader(asDocumented(body)))
	again.GetBody = nil // the validator would get the original body from it
	route, params, err := router.FindRoute(again)
	if err != nil {
		return undocumented(req, r)
	}
	if !needsFullValidator(route, r.StatusCode) {
		route = withBuiltinValidator(route)
	}
	for name, escaped := range params {
		if plain, err := url.PathUnescape(escaped); err == nil {
			params[name] = plain
		}
	}
	input := &openapi3filter.RequestValidationInput{
		Request: again, PathParams: params, Route: route,
		Options: &openapi3filter.Options{AuthenticationFunc: openapi3filter.NoopAuthenticationFunc, IncludeResponseStatus: true, SkipSettingDefaults: true},
	}
	if r.StatusCode < 400 {
		if err := openapi3filter.ValidateRequest(context.Background(), input); err != nil {
			return fmt.Errorf("an accepted request does not fit the document: %w", err)
		}
	}
	answer := &openapi3filter.ResponseValidationInput{
		RequestValidationInput: input, Status: r.StatusCode, Header: r.Header,
		Body: io.NopCloser(bytes.NewReader(r.body)), Options: input.Options,
	}
	return openapi3filter.ValidateResponse(context.Background(), answer)
}

// validated counts the exchanges of each operation and status, as an *atomic.Int64.
var validated sync.Map

// needsFullValidator reports whether an exchange is checked with the validator of JSON Schema 2020-12.
// That validator compiles each schema again for each value, which takes milliseconds. Unless the
// variable FULL is set, it checks only the first exchange of each operation and status.
func needsFullValidator(route *routers.Route, status int) bool {
	count, _ := validated.LoadOrStore(fmt.Sprint(route.Method, route.Path, status), new(atomic.Int64))
	n := count.(*atomic.Int64).Add(1)
	return n == 1 || testenv.Full()
}

// withBuiltinValidator returns the route as one of OpenAPI 3.0, for which kin-openapi uses its own validator.
func withBuiltinValidator(route *routers.Route) *routers.Route {
	older := *route
	older.Spec = new(*route.Spec)
	older.Spec.OpenAPI = "3.0.3"
	return &older
}

// undocumented is right for HEAD and OPTIONS, and for what is answered 404,
// 405 or not let in; ids that do not fit may stand in the way of a route.
func undocumented(req *http.Request, r *reply) error {
	switch r.StatusCode {
	case http.StatusNotFound, http.StatusMethodNotAllowed, http.StatusForbidden, http.StatusBadRequest:
		return nil
	}
	if req.Method == http.MethodHead || req.Method == http.MethodOptions {
		return nil
	}
	return fmt.Errorf("status %d, but the document has no such operation", r.StatusCode)
}

func (r *reply) checkProblem() *wire.Problem {
	r.t.Helper()
	var p wire.Problem
	if err := json.Unmarshal(r.body, &p); err != nil {
		r.t.Fatalf("status %d without a problem: %q", r.StatusCode, r.body)
	}
	if r.Header.Get("Content-Type") != wire.TypeProblem || p.Status != r.StatusCode || p.Status != p.Code.Status() ||
		p.Type != "/problems/"+string(p.Code) || p.Title == "" || p.Detail == "" {
		r.t.Errorf("odd problem: %d %v %s", r.StatusCode, r.Header, r.body)
	}
	if p.Retryable != (p.Status == 429 || p.Status == 503) || p.Retryable != (r.Header.Get("Retry-After") != "") {
		r.t.Errorf("retryable %v, status %d, Retry-After %q", p.Retryable, p.Status, r.Header.Get("Retry-After"))
	}
	return &p
}

// is checks the status.
func (r *reply) is(status int) *reply {
	r.t.Helper()
	if r.StatusCode != status {
		r.t.Fatalf("%s %s: status %d, want %d: %s", r.Request.Method, r.Request.URL, r.StatusCode, status, r.body)
	}
	return r
}

// refuses checks the code of a problem and returns it.
func (r *reply) refuses(code wire.Code) *wire.Problem {
	r.t.Helper()
	r.is(code.Status())
	p := r.checkProblem()
	if p.Code != code {
		r.t.Fatalf("%s %s: code %s, want %s: %s", r.Request.Method, r.Request.URL, p.Code, code, r.body)
	}
	return p
}

// invalid checks for a 400 of that field.
func (r *reply) invalid(field string) {
	r.t.Helper()
	if p := r.refuses(wire.CodeInvalidRequest); p.Field != field {
		r.t.Errorf("%s %s: field %q, want %q: %s", r.Request.Method, r.Request.URL, p.Field, field, r.body)
	}
}

// into decodes a JSON answer strictly.
func into[T any](r *reply) T {
	r.t.Helper()
	var v T
	dec := json.NewDecoder(bytes.NewReader(r.body))
	dec.DisallowUnknownFields()
	if err := dec.Decode(&v); err != nil {
		r.t.Fatalf("decode %s: %v", r.body, err)
	}
	if !strings.HasPrefix(r.Header.Get("Content-Type"), wire.TypeJSON) {
		r.t.Errorf("Content-Type %q", r.Header.Get("Content-Type"))
	}
	return v
}

// register grants a lease with a body, "" for none.
func (c *client) register(id, body string) wire.Grant {
	c.t.Helper()
	r := c.do(http.MethodPut, wire.PathLeases+"/"+id, body)
	if r.StatusCode != http.StatusCreated && r.StatusCode != http.StatusOK {
		c.t.Fatalf("register %s: %d %s", id, r.StatusCode, r.body)
	}
	return into[wire.Grant](r)
}

// beat renews a lease.
func (c *client) beat(id string, epoch, seq uint64) *reply {
	c.t.Helper()
	return c.do(http.MethodPost, wire.PathLeases+"/"+id+"/heartbeat", fmt.Sprintf(`{"epoch":%d,"seq":%d}`, epoch, seq))
}

// feed reads a stream of server-sent events.
type feed struct {
	t    testing.TB
	resp *http.Response
	in   *bufio.Reader
}

// told is one server-sent event, or a comment.
type told struct {
	id, name, data, comment string
}

var asStream = header("Accept", wire.TypeEvents)

// watch opens a stream, which ends with the test.
func (c *client) watch(query string, options ...option) *feed {
	c.t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Minute)
	c.t.Cleanup(cancel)
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, c.base+wire.PathWatch+query, nil)
	if err != nil {
		c.t.Fatal(err)
	}
	for _, option := range append(options, asStream) {
		option(req)
	}
	resp, err := c.http.Do(req)
	if err != nil {
		c.t.Fatal(err)
	}
	c.t.Cleanup(func() { resp.Body.Close() })
	h := resp.Header
	if resp.StatusCode != 200 || h.Get("Content-Type") != wire.TypeEvents || h.Get("Cache-Control") != "no-cache" ||
		h.Get(wire.HeaderRevision) == "" || h.Get(wire.HeaderNode) != "n1" || h.Get(wire.HeaderConsistency) == "" || h.Get("Date") == "" {
		c.t.Fatalf("watch%s: %d %v", query, resp.StatusCode, h)
	}
	return &feed{c.t, resp, bufio.NewReaderSize(resp.Body, 16)}
}

// next reads one event; false at the end.
func (f *feed) next() (e told, ok bool) {
	f.t.Helper()
	for {
		line, err := f.in.ReadString('\n')
		if err != nil {
			return e, false
		}
		switch name, value, _ := strings.Cut(strings.TrimSuffix(line, "\n"), ": "); name {
		case "id":
			e.id = value
		case "event":
			e.name = value
		case "data":
			e.data = value
		case "":
			if value == "" {
				return e, true
			}
			e.comment = value
		default:
			f.t.Fatalf("odd line %q", line)
		}
	}
}

// event reads one event of a lease and checks its frame.
func (f *feed) event(want string) wire.Event {
	f.t.Helper()
	e, ok := f.next()
	if !ok {
		f.t.Fatalf("the stream ended, want %s", want)
	}
	v := strict[wire.Event](f.t, e.data)
	if e.name != want || v.Type != want || e.id != strconv.FormatUint(v.Revision, 10) {
		f.t.Fatalf("got %+v, want %s", e, want)
	}
	return v
}

// snapshot reads one part.
func (f *feed) snapshot() wire.Snapshot {
	f.t.Helper()
	e, ok := f.next()
	v := strict[wire.Snapshot](f.t, e.data)
	id := ""
	if !v.More {
		id = strconv.FormatUint(v.Revision, 10)
	}
	if !ok || e.name != wire.EventSnapshot || v.Type != wire.EventSnapshot || e.id != id || v.Leases == nil {
		f.t.Fatalf("got %+v, want a snapshot", e)
	}
	return v
}

func (f *feed) bookmark() wire.Bookmark {
	f.t.Helper()
	e, ok := f.next()
	v := strict[wire.Bookmark](f.t, e.data)
	if !ok || e.name != wire.EventBookmark || v.Type != wire.EventBookmark || e.id != strconv.FormatUint(v.Revision, 10) {
		f.t.Fatalf("got %+v, want a bookmark", e)
	}
	return v
}

func strict[T any](t testing.TB, data string) (v T) {
	t.Helper()
	dec := json.NewDecoder(strings.NewReader(data))
	dec.DisallowUnknownFields()
	if err := dec.Decode(&v); err != nil {
		t.Fatalf("decode %q: %v", data, err)
	}
	return v
}

// pipes is a network without buffers: a write waits until it is read.
type pipes struct {
	conns chan net.Conn
	done  chan struct{}
}

func (p *pipes) Accept() (net.Conn, error) {
	select {
	case c := <-p.conns:
		return c, nil
	case <-p.done:
		return nil, net.ErrClosed
	}
}

func (p *pipes) Close() error   { close(p.done); return nil }
func (p *pipes) Addr() net.Addr { return &net.TCPAddr{IP: net.IPv4(127, 0, 0, 1), Port: 7700} }

func (p *pipes) dial(ctx context.Context, _, _ string) (net.Conn, error) {
	ours, theirs := net.Pipe()
	select {
	case p.conns <- theirs:
		return ours, nil
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// servePipes is serve without sockets, for bubbles and readers that stop.
func servePipes(t testing.TB, c api.Config) (*api.Server, *client) {
	t.Helper()
	s, err := api.New(c)
	if err != nil {
		t.Fatal(err)
	}
	c.Node.(interface{ run(testing.TB) }).run(t)
	p := &pipes{make(chan net.Conn), make(chan struct{})}
	server, served := s.HTTPServer(), make(chan struct{})
	go func() {
		defer close(served)
		_ = server.Serve(s.Listener(p, api.ListenerConfig{})) // ends with Close
	}()
	transport := &http.Transport{DialContext: p.dial}
	t.Cleanup(func() {
		transport.CloseIdleConnections()
		server.Close()
		<-served
		ctx, cancel := context.WithCancel(context.Background())
		cancel()
		_ = s.Close(ctx)
	})
	return s, &client{t: t, base: "http://127.0.0.1:7700", http: &http.Client{Transport: transport}}
}
