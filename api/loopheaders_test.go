package api_test

import (
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/internal/origin"
)

// usualHeaders has the headers that common proxies and clients add to a request.
var usualHeaders = map[string][]string{
	"AWS ALB": {
		"X-Forwarded-For: 203.0.113.7", "X-Forwarded-Proto: https", "X-Forwarded-Port: 443",
		"X-Amzn-Trace-Id: Root=1-67891233-abcdef012345678912345678", "x-amzn-tls-cipher-suite: TLS_AES_128_GCM_SHA256",
	},
	"Google Cloud": {
		"X-Forwarded-For: 203.0.113.7,198.51.100.1", "Via: 1.1 google", "Connection: Keep-Alive",
		"X-Cloud-Trace-Context: 105445aa7843bc8bf206b12000100000/1;o=1",
	},
	"Azure": {
		"X-Forwarded-For: 203.0.113.7:51234", "X-Original-Host: rc.example.com", "X-Original-URL: /v1/leases/a0/heartbeat",
		"X-AppGW-Trace-Id: ac882cd65a2712a0fe1289ec2bb6aee7", "X-Azure-ClientIP: 203.0.113.7", "X-Azure-RequestChain: hops=1",
	},
	"Cloudflare": {
		"CF-Connecting-IP: 203.0.113.7", "True-Client-IP: 203.0.113.7", "CF-Ray: 230b030023ae2822-SJC",
		`CF-Visitor: {"scheme":"https"}`, "CDN-Loop: cloudflare; loops=1", "cf-ipcity: São Paulo", "Cookie: __cf_bm=abc",
	},
	"nginx":   {"X-Real-IP: 203.0.113.7", "X-Forwarded-Scheme: https", "X-Scheme: https", "Connection: upgrade"},
	"Traefik": {"X-Forwarded-Host: rc.example.com", "X-Forwarded-Port: 443", "X-Forwarded-Server: traefik-0", "X-Real-Ip: 203.0.113.7"},
	"Envoy": {
		"x-request-id: mine", "x-envoy-expected-rq-timeout-ms: 15000", "x-envoy-decorator-operation-of-a-long-name: a",
		"x-b3-sampled: 0", `x-forwarded-client-cert: By=spiffe://a/b;Subject=""`, "te: trailers",
	},
	"OpenTelemetry": {
		"traceparent: 00-0123456789abcdef0123456789abcdef-0123456789abcdef-00", "tracestate: a=b", "baggage: a=b,\tc=d", "uber-trace-id: 1:2:0:1",
	},
	"a browser without Origin": {
		"Sec-Fetch-Site: none", "Sec-Fetch-Dest: empty", `sec-ch-ua: "Chromium";v="140"`, "Referer: http://localhost/",
		"Priority: u=1, i", "Pragma: no-cache", "Cache-Control: no-cache",
	},
	"fetch of Node.js": {"accept: */*", "accept-language: *", "sec-fetch-mode: cors", "user-agent: node", "accept-encoding: gzip, deflate"},
	"axios":            {"Accept: application/json, text/plain, */*"},
}

func TestLoopServesTheHeadersOfProxiesAndClients(t *testing.T) {
	requests := map[string]string{}
	for sender, headers := range usualHeaders {
		requests[sender] = beatOf(1, json1("localhost", headers...)...)
	}
	requests["OkHttp"] = beatOf(1, "Host: localhost", "Content-Type: application/json; charset=utf-8")
	requests["Spring"] = beatOf(1, "Host: localhost", "Content-Type: application/json;charset=UTF-8")

	w := newTwins(t)
	for sender, request := range requests {
		before := w.nodes[0].beats.Load()
		said := w.same(t, []byte(request))

		if !strings.HasPrefix(said, "HTTP/1.1 200 ") {
			t.Errorf("%s: got %q, want 200", sender, said)
		}
		if got := w.nodes[0].beats.Load() - before; got != 1 {
			t.Errorf("%s: got %d heartbeats from the loop, want 1", sender, got)
		}
	}
}

func TestLoopReadsOddHeadersAsPackageHTTPDoes(t *testing.T) {
	w := newTwins(t)
	for _, header := range []string{
		"X y: z", "X\x00: z", "X(: z", "Ü: z", "X\t: z", "X: \x01", "X: a\rb", "X: a\nContent-Length: 3", "X:\t\xff\t", "X:",
		"Content_Length: 3", "Transfer_Encoding: chunked", "Transfer-Encoding : chunked", strings.Repeat("x", 40) + " : y",
		"Accept: application/CBOR", "Accept: text/html, application/cbor;q=0.1", "Accept: ;", "Connection: a, CLOSE", "Connection:\tclose",
	} {
		w.same(t, []byte(beatOf(1, json1("localhost", header)...)+beatOf(2)))
	}
}

func TestLoopOfALocalOnlyNodeRefusesEveryProxyHeader(t *testing.T) {
	w := newTwins(t, func(c *api.Config) { c.Access.LocalOnly = true })
	for _, name := range origin.ProxyHeaders {
		said := w.same(t, []byte(beatOf(1, json1("localhost", name+": 10.0.0.1")...)))
		if !strings.HasPrefix(said, "HTTP/1.1 403 ") {
			t.Errorf("%s: got %q, want 403", name, said)
		}
	}
}
