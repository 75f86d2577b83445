package api_test

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/tools/testenv"
	"github.com/rollcall/rollcall/registry"
)

// twins are two servers over nodes of the same content: one with loops, and one
// where package http reads all. To the same bytes they say the same.
type twins struct {
	loops, plain *door
	nodes        [2]*node // in that order
}

func newTwins(t testing.TB, options ...func(*api.Config)) *twins {
	t.Helper()
	var w twins
	for i, d := range []**door{&w.loops, &w.plain} {
		n := newNode()
		n.run(t)
		for i := range 3 {
			n.do(&registry.Grant{NS: "default", ID: fmt.Sprintf("a%d", i), TTL: 10_000})
		}
		config := api.Config{Node: n, AllowedHosts: []string{"rc-1"}}
		for _, option := range options {
			option(&config)
		}
		if d == &w.plain {
			config = api.Plain(config)
		}
		w.nodes[i] = n
		_, *d = serveDoor(t, config)
	}
	return &w
}

// ownWords are what differs between two servers and two moments, the ids that they
// make among it.
var ownWords = regexp.MustCompile(`(?m)^(Date: .*|X-Request-Id: [0-9a-f]{16}-[0-9a-z]+)\r$|[0-9a-f]{8}(-[0-9a-f]{4}){3}-[0-9a-f]{12}`)

// same plays a script to both and returns what they said.
func (w *twins) same(t *testing.T, pieces ...[]byte) string {
	t.Helper()
	got, want := ownWords.ReplaceAll(w.loops.play(pieces...), nil), ownWords.ReplaceAll(w.plain.play(pieces...), nil)
	if !bytes.Equal(got, want) {
		t.Errorf("%q:\ngot  %q\nwant %q", pieces, got, want)
	}
	return string(want)
}

// beatOf is a heartbeat of a0 as clients send it, with other headers in place of
// some.
func beatOf(seq int, headers ...string) string {
	if headers == nil {
		headers = []string{"Host: localhost", "Content-Type: application/json"}
	}
	body := fmt.Sprintf(`{"epoch":1,"seq":%d}`, seq)
	return fmt.Sprintf("POST /v1/leases/a0/heartbeat HTTP/1.1\r\n%s\r\nContent-Length: %d\r\n\r\n%s", strings.Join(headers, "\r\n"), len(body), body)
}

// rough is requests as no proper client sends them, and some that it does.
var rough = []string{
	"", "\r\n", "P", "POST ", "POST /v1/leases/", "\x16\x03\x01\x02\x00\x01\x00", "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
	beatOf(1), beatOf(1) + beatOf(1) + beatOf(2), beatOf(1) + "\r\n" + beatOf(2) + "\r\n\r\n\r\n" + beatOf(3), "\r\n" + beatOf(1), beatOf(1) + "\n\n\n\n\n" + beatOf(2),
	beatOf(1) + "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n" + beatOf(2) + beatOf(3), beatOf(1) + "nonsense\r\n\r\n" + beatOf(2),
	beatOf(1) + "000", beatOf(1) + "\r\n0", beatOf(1) + "\r\n000", beatOf(1) + "\r\nGET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n", beatOf(1)[:80], beatOf(1)[:len(beatOf(1))-3], beatOf(1) + beatOf(1)[:60],
	"GET /healthz HTTP/1.0\r\n\r\n", "GET /nonsense HTTP/1.1\r\nHost: localhost\r\n\r\n" + beatOf(4) + beatOf(5),
	strings.Replace(beatOf(6), "POST", "post", 1), strings.Replace(beatOf(6), "POST", "PUT", 1), strings.Replace(beatOf(6), " HTTP/1.1", " HTTP/1.0", 1),
	strings.Replace(beatOf(6), " HTTP/1.1", " HTTP/1.2", 1), strings.Replace(beatOf(6), " HTTP/1.1", "", 1), strings.Replace(beatOf(6), " HTTP/1.1", "  HTTP/1.1", 1),
	strings.Replace(beatOf(6), " HTTP/1.1\r\n", " HTTP/1.1\n", 1), strings.ReplaceAll(beatOf(6), "\r\n", "\n"), strings.Replace(beatOf(6), " HTTP/1.1\r\n", " HTTP/1.1 \r\n", 1),
	strings.Replace(beatOf(6), "POST /", "POST  /", 1), strings.Replace(beatOf(6), "POST /", "POST\t/", 1),
	strings.Replace(beatOf(6), "/v1/", "//v1/", 1), strings.Replace(beatOf(6), "/v1/", "http://localhost/v1/", 1), strings.Replace(beatOf(6), "/v1/", "http://evil.example/v1/", 1),
	strings.Replace(beatOf(6), "a0", "a%30", 1), strings.Replace(beatOf(6), "a0", "a%2F0", 1), strings.Replace(beatOf(6), "a0", "..", 1), strings.Replace(beatOf(6), "a0", "", 1),
	strings.Replace(beatOf(6), "a0", "a/b", 1), strings.Replace(beatOf(6), "a0", strings.Repeat("i", 129), 1), strings.Replace(beatOf(6), "a0", "a:b@c~d", 1), strings.Replace(beatOf(6), "a0", "a b", 1),
	strings.Replace(beatOf(6), "/heartbeat", "/heartbeat/", 1), strings.Replace(beatOf(6), "/heartbeat", "/heartbeat?", 1), strings.Replace(beatOf(6), "/heartbeat", "/heartbeat?ns=default", 1),
	strings.Replace(beatOf(6), "/heartbeat", "/heartbeat?ns=other", 1), strings.Replace(beatOf(6), "/heartbeat", "/heartbeat?ns=a%2E", 1), strings.Replace(beatOf(6), "/heartbeat", "/heartbeat?ns=a&ns=b", 1),
	strings.Replace(beatOf(6), "/heartbeat", "/heartbeat?ns=a;b", 1), strings.Replace(beatOf(6), "/heartbeat", "/heartbeat?ns=", 1), strings.Replace(beatOf(6), "/heartbeat", "/heartbeat#x", 1),
	strings.Replace(beatOf(6), "Content-Length: ", "Content-Length: +", 1), strings.Replace(beatOf(6), "Content-Length: ", "Content-Length: 0", 1), strings.Replace(beatOf(6), "Content-Length: ", "Content-Length: -", 1),
	strings.Replace(beatOf(6), "Content-Length: ", "Content-Length:\t", 1), strings.Replace(beatOf(6), "Content-Length: ", "Content-Length : ", 1), strings.Replace(beatOf(6), "Content-Length: ", "Content-Length:   ", 1),
	strings.Replace(beatOf(6), "Content-Length: ", "Content-Length: 19, ", 1), strings.Replace(beatOf(6), "Content-Length: ", "Content-Length: 1", 1), strings.Replace(beatOf(6), "Content-Length: ", "Content-Length: 0x", 1),
	strings.Replace(beatOf(6), "Content-Length: ", "Content-Length: 19\r\nContent-Length: ", 1), strings.Replace(beatOf(6), "Content-Length: ", "Content-Length: 5\r\nContent-Length: ", 1),
	strings.Replace(beatOf(6), "Content-Length: ", "Content-Length:\r\nX: ", 1), strings.Replace(beatOf(6), "Content-Length: ", "Content-Length: 99999999999999999999\r\nX: ", 1), strings.Replace(beatOf(6), "Content-Length: ", "X: ", 1),
	beatOf(7, "Host: localhost"), beatOf(7, "Content-Type: application/json"), beatOf(7, "Host:", "Content-Type: application/json"), beatOf(7, "Host: localhost", "Host: localhost", "Content-Type: application/json"),
	beatOf(7, "Host: localhost", "Content-Type: application/json; charset=utf-8"), beatOf(7, "Host: localhost", "Content-Type: text/plain"), beatOf(7, "Host: localhost", "Content-Type: application/json", "Content-Type: text/plain"),
	beatOf(7, "Host: localhost", "Content-Type: text/plain", "Content-Type: application/json"), beatOf(7, "HOST: localhost", "CONTENT-TYPE: application/json"), beatOf(7, "hOst:localhost", "content-type:application/json"),
	beatOf(8, json1("127.0.0.1:7700")...), beatOf(8, json1("[::1]:7700")...), beatOf(8, json1("[fe80::1%25eth0]")...), beatOf(8, json1("RC-1.")...), beatOf(8, json1("evil.example")...), beatOf(8, json1("user@localhost")...),
	beatOf(8, json1("localhost", "Origin: http://localhost")...), beatOf(8, json1("localhost", "Origin: http://evil.example")...), beatOf(8, json1("localhost/x")...), beatOf(8, json1("lo\x00calhost")...),
	beatOf(9, json1("localhost", " folded")...), beatOf(9, json1("localhost", "User-Agent: a\r\n b")...), beatOf(9, json1("localhost", "User-Agent: a\rContent-Length: 3")...), beatOf(9, json1("localhost", "User-Agent: \xff")...),
	beatOf(9, json1("localhost", "User-Agent: a\x00b")...), beatOf(9, json1("localhost", "User-Agent: a\x7fb")...), beatOf(9, json1("localhost", "User-Agent:")...), beatOf(9, json1("localhost", "User-Agent : a")...), beatOf(9, json1("localhost", ": a")...), beatOf(9, json1("localhost", "nonsense")...),
	beatOf(9, json1("localhost", "Accept: application/json")...), beatOf(9, json1("localhost", "Accept: */*", "Accept: application/cbor")...), beatOf(9, json1("localhost", "Accept: application/cbor")...), beatOf(9, json1("localhost", "Accept: text/html")...),
	beatOf(9, json1("localhost", "Connection: keep-alive")...) + beatOf(10), beatOf(9, json1("localhost", "Connection: close")...) + beatOf(10), beatOf(9, json1("localhost", "Connection: keep-alive, close")...) + beatOf(10), beatOf(9, json1("localhost", "Connection: x")...),
	beatOf(9, json1("localhost", "X-Request-Id: mine")...), beatOf(9, json1("localhost", "X-Request-Id:  two words ")...), beatOf(9, json1("localhost", "X-Request-Id:")...), beatOf(9, json1("localhost", "X-Request-Id: "+strings.Repeat("i", 129))...),
	beatOf(9, json1("localhost", "X-Request-Id: one", "X-Request-Id: two")...), beatOf(9, json1("localhost", "Authorization: Bearer x")...), beatOf(9, json1("localhost", "Cookie: a=b")...), beatOf(9, json1("localhost", "X-Forwarded-For: 10.0.0.1", "X-Forwarded-Host: evil.example")...),
	beatOf(9, json1("localhost", "Rollcall-Background: no")...),
	beatOf(9, json1("localhost", "Expect: 100-continue")...), beatOf(9, json1("localhost", "Expect: x")...), beatOf(9, json1("localhost", "Content-Encoding: gzip")...), beatOf(9, json1("localhost", "Upgrade: h2c", "Connection: Upgrade")...),
	beatOf(9, json1("localhost", "Transfer-Encoding: chunked")...), beatOf(9, json1("localhost", "Transfer-Encoding: identity")...), beatOf(9, json1("localhost", "transfer-encoding:\tchunked")...), beatOf(9, json1("localhost", "Trailer: X")...), beatOf(9, json1("localhost", "TE: trailers")...),
	"POST /v1/leases/a0/heartbeat HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nTransfer-Encoding: chunked\r\n\r\n14\r\n{\"epoch\":1,\"seq\":11}\r\n0\r\n\r\n" + beatOf(12),
	"POST /v1/leases/a0/heartbeat HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nTransfer-Encoding: chunked\r\nContent-Length: 19\r\n\r\n14\r\n{\"epoch\":1,\"seq\":11}\r\n0\r\n\r\n" + beatOf(12),
	withBody(""), withBody("{}"), withBody(`{"epoch":1}`), withBody(`{"epoch":1,"seq":0}`), withBody(`{"epoch":1,"seq":13,"rtt_ms":1.5}`), withBody(`{"epoch":1,"seq":13,"x":1}`), withBody(`{"epoch":1,"seq":1}`), withBody(`{"epoch":1,"seq":2000000}`),
	withBody(`{"epoch":1,"seq":1,"` + strings.Repeat("x", 1200) + `":1}`), withBody(`{"epoch":2,"seq":1}`), withBody(`{"epoch":99,"seq":1}`), withBody(`[`), withBody("\xff"), withBody(`{"epoch":1,"seq":14}` + strings.Repeat(" ", 1700)), withBody(`{"epoch":1,"seq":14}` + strings.Repeat(" ", 5000)), withBody(`{"epoch":1,"seq":14}`) + "GET /v1/leases/a0 HTTP/1.1\r\nHost: localhost\r\n\r\n",
	beatOf(15, json1("localhost", "User-Agent: "+strings.Repeat("u", 3000))...) + beatOf(16), beatOf(15, json1("localhost", "User-Agent: "+strings.Repeat("u", 12000))...) + beatOf(16), strings.Repeat(beatOf(17), 30),
}

func json1(host string, more ...string) []string {
	return append([]string{"Host: " + host, "Content-Type: application/json"}, more...)
}

func withBody(body string) string {
	return fmt.Sprintf("POST /v1/leases/a0/heartbeat HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: %d\r\n\r\n%s", len(body), body)
}

// TestLoopSaysWhatPackageHTTPSays: whole, byte by byte, and in halves.
func TestLoopSaysWhatPackageHTTPSays(t *testing.T) {
	w := newTwins(t)
	for _, request := range slices.Concat(rough, roughGrants) {
		w.same(t, []byte(request))
		w.same(t, bytes.SplitAfter([]byte(request), []byte("\n"))...)
		w.same(t, bytes.SplitAfter([]byte(request), nil)...)
	}
	loops, plain := w.nodes[0], w.nodes[1]
	if loops.beats.Load() == 0 || loops.unbrought.Load() == 0 || plain.beats.Load()+plain.unbrought.Load() != 0 {
		t.Error("the loop answered nothing, or where there is none")
	}
}

// TestLoopFailsAsPackageHTTPDoes: what the node cannot do.
func TestLoopFailsAsPackageHTTPDoes(t *testing.T) {
	w := newTwins(t)
	for _, err := range []error{
		fmt.Errorf("%w: cut off", api.ErrNoLeader), fmt.Errorf("%w: queue is full", api.ErrOverloaded), errors.New("secret cause"), nil,
	} {
		w.nodes[0].fail, w.nodes[1].fail = err, err
		w.same(t, []byte(beatOf(1)+beatOf(2, json1("localhost", "X-Request-Id: mine")...)))
		w.same(t, []byte(grantOf("g0", "{}")+grantOf("g0", webSpec, json1("localhost", "X-Request-Id: mine")...)))
	}
}

// FuzzLoop holds what a loop says to any bytes, cut anywhere, against what
// package http says to them.
func FuzzLoop(f *testing.F) {
	for _, request := range slices.Concat(rough, roughGrants, roughMessages) {
		f.Add([]byte(request), uint16(0), uint16(40))
	}
	w := newTwins(f)
	f.Fuzz(func(t *testing.T, data []byte, a, b uint16) {
		if len(data) > 12<<10 { // so that no head is too long: package http takes half a second to say so
			t.Skip()
		}
		first := min(int(a), len(data))
		second := min(first+int(b), len(data))
		w.same(t, data[:first], data[first:second], data[second:])
	})
}

const webSpec = `{"service":"web","address":"10.0.0.5","port":8080,"tags":["v2","eu"],"meta":{"zone":"a"},"ttl_ms":9000}`

// grantOf is a registration as clients send it, with other headers in place of
// some.
func grantOf(target, body string, headers ...string) string {
	if headers == nil {
		headers = json1("localhost")
	}
	return fmt.Sprintf("PUT /v1/leases/%s HTTP/1.1\r\n%s\r\nContent-Length: %d\r\n\r\n%s", target, strings.Join(headers, "\r\n"), len(body), body)
}

const getG0 = "GET /v1/leases/g0 HTTP/1.1\r\nHost: localhost\r\n\r\n"

// mixture is requests of all sorts on one connection.
var mixture = grantOf("g0", webSpec) + beatOf(1) + grantOf("g0?ns=other", "{}") + grantOf("g0", `{"x":1}`) + getG0 +
	grantOf("g0", webSpec) + "GET /healthz HTTP/1.1\r\nHost: localhost\r\n\r\n" + beatOf(2) + "\r\n" + grantOf("g1", "{}") + beatOf(1) +
	grantOf("g1", "{}", json1("localhost", "Idempotency-Key: k")...) + grantOf("g2", " {} ")

// roughGrants is registrations as clients send them, and as no proper client does.
var roughGrants = slices.Concat(
	[]string{
		"PUT", "PUT ", "PU", "PUT /v1/leases", "PUT /v1/leases/", "PUT /v1/leases/g\r\n", "PUT /v1/leases/ HTTP/1.1\r\nHost: localhost\r\n\r\n", "PUT /v1/alive HTTP/1.1\r\nHost: localhost\r\n\r\n",
		grantOf("g0", "{}"), grantOf("g0", "{}") + grantOf("g0", webSpec), mixture,
		grantOf("g0", "{}") + "\r\n" + beatOf(1), grantOf("g0", "{}") + "\r\n", grantOf("g0", "{}") + "\r\n\r\n\r\n\r\n" + grantOf("g0", "{}"), grantOf("g0", "{}") + "0", grantOf("g0", "{}") + "000", grantOf("g0", "{}") + "\n",
		beatOf(1) + "\r\n" + grantOf("g0", "{}") + "\r\n" + beatOf(1), beatOf(1) + "\r\n" + grantOf("g0", "{}") + beatOf(1) + "\r\n\r\n" + beatOf(1), getG0 + grantOf("g0", "{}") + "\r\n" + beatOf(1), getG0 + grantOf("g0", "{}") + beatOf(1) + "\r\n" + beatOf(2),
		getG0 + beatOf(1) + "\r\n" + grantOf("g0", "{}") + "nonsense\r\n\r\n", grantOf("g0", webSpec)[:90], grantOf("g0", webSpec)[:len(grantOf("g0", webSpec))-1], grantOf("g0", "{}") + grantOf("g0", webSpec)[:90],
		strings.Repeat(grantOf("g0", webSpec), 20), strings.Repeat(getG0+grantOf("g0", webSpec), 6) + beatOf(1), strings.Repeat(grantOf("g0", "{}", json1("localhost", "Idempotency-Key: again")...), 5),
		strings.Replace(grantOf("g0", "{}"), "PUT", "put", 1), strings.Replace(grantOf("g0", "{}"), "PUT", "PATCH", 1), strings.Replace(grantOf("g0", "{}"), "PUT", "POST", 1), strings.Replace(grantOf("g0", "{}"), "PUT ", "PUT  ", 1),
		strings.Replace(grantOf("g0", "{}"), " HTTP/1.1", " HTTP/1.0", 1) + beatOf(1), strings.ReplaceAll(grantOf("g0", "{}"), "\r\n", "\n"), strings.Replace(grantOf("g0", "{}"), " HTTP/1.1\r\n", " HTTP/1.1\n", 1),
		strings.Replace(grantOf("g0", "{}"), "/v1/", "http://localhost/v1/", 1), strings.Replace(grantOf("g0", "{}"), "Content-Length: 2", "X: 2", 1), strings.Replace(grantOf("g0", "{}"), "Content-Length: 2", "Content-Length: 02", 1),
		strings.Replace(grantOf("g0", ""), "Content-Type: application/json\r\n", "", 1), strings.Replace(grantOf("g0", ""), "application/json", "application/x-www-form-urlencoded", 1) + beatOf(1), strings.Replace(strings.Replace(grantOf("g0", ""), "Content-Type: application/json\r\n", "", 1), "Content-Length: 0\r\n", "", 1) + beatOf(1),
		"PUT /v1/leases/g0 HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n0\r\n\r\n" + grantOf("g0", "{}"),
		"PUT /v1/leases/g0 HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\nContent-Length: 9999999\r\n\r\n{}",
	},
	each(func(target string) string { return grantOf(target, webSpec) + beatOf(1) },
		"g0?ns=other", "g0?ns=default", "g0?ns=", "g0?", "g0?ns=a%2E", "g0?ns=a&ns=b", "g0?ns=a;b", "g0?x=1", "g0?ns="+strings.Repeat("n", 65), "g0#x", "g+0", "g|0", "g'0", "g=0", "g%7C0", "g%30", "g%2F0", "..", ".", "", "g/b", "g0/", "g0/heartbeat",
		"heartbeat", strings.Repeat("i", 128), strings.Repeat("i", 129), "a:b@c~d", "a b", "ü"),
	each(func(body string) string { return grantOf("g0", body) + beatOf(1) },
		"", "{}", " {}\r\n", "[", "[]", "null", `""`, "\xff", "{}{}", `{"x":1}`, `{"":1}`, `{"service":1}`, `{"service":"a b"}`, `{"service":""}`, `{"port":65536}`, `{"port":-1}`, `{"port":1.0}`, `{"ttl_ms":1}`, `{"ttl_ms":86400001}`, `{"ttl_ms":500}`,
		`{"tags":["a","a"]}`, `{"tags":[1]}`, `{"tags":[""]}`, `{"tags":null}`, `{"meta":{"k":1}}`, `{"meta":{"k":"v","k":"w"}}`, `{"meta":{"":"v"}}`, `{"meta":{"<&>":"\u00fc\ud83d\ude00 \u2028"}}`, `{"meta":{"k":"\ud800"}}`,
		`{"address":"`+strings.Repeat("a", 256)+`"}`, `{"<&>\u2028":1}`, `{"`+strings.Repeat("x", 700)+`":1}`, `{"`+strings.Repeat("x", 1500)+`":1}`, `{"meta":{"`+strings.Repeat("ü", 700)+`":""}}`, strings.Repeat(`[`, 17)+strings.Repeat(`]`, 17),
		`{"tags":[`+strings.Repeat(`"t",`, 32)+`"u"]}`, `{"meta":{"k":"`+strings.Repeat("v", 512)+`"}}`, `{"meta":{"k":"`+strings.Repeat("v", 513)+`"}}`, webSpec+strings.Repeat(" ", 1700), webSpec+strings.Repeat(" ", 5000)),
	each(func(header string) string { return grantOf("g0", "{}", json1("localhost", header)...) + beatOf(1) },
		"If-None-Match: *", "If-None-Match: x", "If-None-Match:", "Idempotency-Key: k", "idempotency-key: k", "Idempotency-Key:  two words ", "Idempotency-Key: k\r\nIdempotency-Key: k", "Idempotency-Key: ü", "Idempotency-Key: a\tb",
		"Idempotency-Key: "+strings.Repeat("k", wire.MaxKey), "Idempotency-Key: "+strings.Repeat("k", wire.MaxKey+1), "Idempotency-Key:", "Origin: http://localhost", "Origin: http://evil.example", "Authorization: Bearer x", "Cookie: a=b", "Expect: 100-continue",
		"Expect: x", "Transfer-Encoding: chunked", "Content-Encoding: gzip", "Connection: close", "Connection: keep-alive", "Connection: Upgrade", "Accept: application/json", "Accept: */*", "Accept: application/cbor", "Accept: text/html", "X: y",
		"X-Request-Id: mine", "X-Request-Id: "+strings.Repeat("i", 129), "User-Agent: curl/8", "Content-Length: 2", "Content-Length: 3", "Content-Type: application/json", " folded", "Host: localhost", "If-Match: *", "If-Modified-Since: x"),
	each(func(host string) string { return grantOf("g0", "{}", json1(host)...) + beatOf(1) },
		"127.0.0.1:7700", "[::1]:7700", "rc-1", "evil.example", "", "user@localhost"),
	each(func(media string) string { return grantOf("g0", "{}", "Host: localhost", media) + beatOf(1) },
		"Content-Type: application/cbor", "Content-Type: application/json; charset=utf-8", "Content-Type: text/plain", "Content-Type:", "X-Forwarded-For: 10.0.0.1", "content-type:application/json"),
)

// each makes a request of every text.
func each(request func(string) string, texts ...string) []string {
	requests := make([]string, len(texts))
	for i, text := range texts {
		requests[i] = request(text)
	}
	return requests
}

// TestMixturesCutAnywhere: one connection, cut in two at every byte.
func TestMixturesCutAnywhere(t *testing.T) {
	w := newTwins(t)
	step, cuts := 1, 0
	if raceDetector || !testenv.Full() { // the race detector would take a minute for every byte
		step = 7
	}
	for i := 0; i < len(mixture); i += step {
		w.same(t, []byte(mixture[:i]), []byte(mixture[i:]))
		cuts++
	}
	if n := w.nodes[0].unbrought.Load(); n != int64(5*cuts) {
		t.Errorf("the loop registered %d times, of %d mixtures", n, cuts)
	}
}

// TestLoopRegistersAsPackageHTTPDoes: not only are the answers the same, but what
// is registered, too.
func TestLoopRegistersAsPackageHTTPDoes(t *testing.T) {
	w := newTwins(t)
	for _, status := range []string{"201 Created", "200 OK"} {
		if said := w.same(t, []byte(grantOf("g0", webSpec))); !strings.HasPrefix(said, "HTTP/1.1 "+status+"\r\n") {
			t.Errorf("want %s: %s", status, said)
		}
	}
	if got := [2]int64{w.nodes[0].unbrought.Load(), w.nodes[1].unbrought.Load()}; got != [2]int64{2, 0} {
		t.Errorf("loops registered %d", got)
	}
	said := w.same(t, []byte(getG0))
	for _, member := range []string{`"service":"web"`, `"tags":["v2","eu"]`, `"meta":{"zone":"a"}`, `"ttl_ms":9000`} {
		if !strings.Contains(said, member) {
			t.Errorf("%s is not in %s", member, said)
		}
	}
}

// TestLoopKeepsToTheLimits: of a body, and of a TTL.
func TestLoopKeepsToTheLimits(t *testing.T) {
	w := newTwins(t, func(c *api.Config) {
		c.Limits = api.Limits{MaxBody: 60, MinTTL: 2 * time.Second, DefaultTTL: 3 * time.Second, MaxTTL: 4 * time.Second}
	})
	for _, body := range []string{"{}", `{"ttl_ms":1999}`, `{"ttl_ms":4001}`, "{}" + strings.Repeat(" ", 58), "{}" + strings.Repeat(" ", 59)} {
		w.same(t, []byte(grantOf("g0", body)+beatOf(1)))
	}
	if n := w.nodes[0].unbrought.Load(); n != 2 {
		t.Errorf("the loop registered %d times", n)
	}
}

// TestPanicOfARegistration: it is told as package http's handler tells it, and the
// connection goes on, for nobody answers it any more.
func TestPanicOfARegistration(t *testing.T) {
	w := newTwins(t)
	w.nodes[0].panics, w.nodes[1].panics = true, true
	said := w.same(t, []byte(grantOf("g0", "{}")+beatOf(1)+grantOf("g1", "{}")))
	if strings.Count(said, "HTTP/1.1 500 ") != 2 || strings.Count(said, "HTTP/1.1 200 ") != 1 {
		t.Error(said)
	}
}

// TestLoopCountsAsPackageHTTPDoes: metrics tell no difference.
func TestLoopCountsAsPackageHTTPDoes(t *testing.T) {
	w := newTwins(t)
	w.same(t, []byte(mixture))
	w.nodes[0].fail, w.nodes[1].fail = api.ErrOverloaded, api.ErrOverloaded
	w.same(t, []byte(grantOf("g0", "{}")+beatOf(1)))
	got, want := counts(t, w.loops), counts(t, w.plain)
	if !slices.Equal(got, want) {
		t.Errorf("got  %q\nwant %q", got, want)
	}
	for _, line := range []string{
		`rollcall_http_requests_total{code="201",route="PUT /v1/leases/{id}"} 4`, `rollcall_http_requests_total{code="503",route="PUT /v1/leases/{id}"} 1`,
		`rollcall_http_request_duration_seconds_count{route="PUT /v1/leases/{id}"} 8`, `rollcall_http_requests_in_flight 1`,
	} {
		if !slices.Contains(got, line) {
			t.Errorf("%s is not in %q", line, got)
		}
	}
}

// counts returns the metrics of requests and heartbeats that time does not change.
func counts(t *testing.T, d *door) (lines []string) {
	t.Helper()
	said := bufio.NewReader(bytes.NewReader(d.play([]byte("GET /metrics HTTP/1.1\r\nHost: localhost\r\n\r\n"))))
	resp, err := http.ReadResponse(said, nil)
	if err != nil {
		t.Fatal(err)
	}
	page, err := io.ReadAll(resp.Body)
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(page)) {
		if strings.HasPrefix(line, "rollcall_h") && !strings.Contains(line, "_seconds_sum") && !strings.Contains(line, "_seconds_bucket") {
			lines = append(lines, strings.TrimSpace(line))
		}
	}
	return lines
}

// stuck is a node whose commands take until they are let go, or given up.
type stuck struct {
	*node
	let chan struct{}
}

func (s stuck) Do(ctx context.Context, cmd registry.Command, opts api.CommitOptions) (registry.Result, error) {
	select {
	case <-s.let:
		return s.node.Do(ctx, cmd, opts)
	case <-ctx.Done():
		return registry.Result{}, fmt.Errorf("%w: %w", api.ErrNoLeader, ctx.Err())
	}
}

// TestLoopsGiveUp: a registration that no quorum takes is refused when package
// http refuses it.
func TestLoopsGiveUp(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		w := newTwins(t, func(c *api.Config) { c.Node = stuck{c.Node.(*node), make(chan struct{})} })
		var said [2]string
		for i, d := range []*door{w.loops, w.plain} {
			v, began := d.visit(t), time.Now()
			v.say(grantOf("g0", "{}"))
			resp := v.hear()
			said[i] = fmt.Sprintln(resp.Status, resp.Header["Retry-After"], resp.ContentLength, resp.Close, time.Since(began))
			v.say(beatOf(1))
			v.hear()
		}
		if said[0] != said[1] || !strings.HasPrefix(said[0], "503 Service Unavailable [1] ") || !strings.HasSuffix(said[0], " 1.9s\n") {
			t.Errorf("the loop and package http: %q", said)
		}
	})
}

// TestLoopsEndAfterARegistration: one that is under way when the server closes is
// answered, and one that is never answered does not keep the server from ending.
func TestLoopsEndAfterARegistration(t *testing.T) {
	for _, answered := range []bool{true, false} {
		synctest.Test(t, func(t *testing.T) {
			n := stuck{newNode(), make(chan struct{})}
			n.run(t)
			s, d := serveDoor(t, api.Config{Node: n})
			v := d.visit(t)
			v.say(grantOf("g0", "{}"))
			synctest.Wait()
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			ended, began := make(chan error, 1), time.Now()
			go func() { ended <- s.Close(ctx) }()
			synctest.Wait()
			if !answered {
				if err := <-ended; !errors.Is(err, context.DeadlineExceeded) || time.Since(began) > 2*time.Second {
					t.Errorf("closed after %v: %v", time.Since(began), err)
				}
				v.closed()
				return
			}
			close(n.let)
			if resp := v.hear(); resp.StatusCode != 201 || !resp.Close {
				t.Errorf("the last answer: %v", resp)
			}
			v.closed()
			if err := <-ended; err != nil {
				t.Error(err)
			}
		})
	}
}
