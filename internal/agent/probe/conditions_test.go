package probe

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
)

func codes(ranges ...catalog.StatusRange) []catalog.StatusRange { return ranges }

func list(items ...string) []string { return items }

// conditionServer responds by the path. Every body has the word PRIVATE, which no output may quote.
func conditionServer(w io.Writer, r *http.Request) {
	switch r.URL.Path {
	case "/page":
		reply(w, "200 PRIVATE", "", "<h1>Welcome</h1> PRIVATE caf\u00e9 the\u0301")
	case "/moved":
		reply(w, "301 Moved", "Location: /page\r\n", "PRIVATE")
	case "/slow":
		time.Sleep(800 * time.Millisecond)
		reply(w, "200 OK", "", "PRIVATE")
	case "/slow-body":
		fmt.Fprint(w, "HTTP/1.1 200 OK\r\nContent-Length: 15\r\n\r\n")
		time.Sleep(800 * time.Millisecond)
		fmt.Fprint(w, "Welcome PRIVATE")
	case "/stuck":
		fmt.Fprint(w, "HTTP/1.1 200 OK\r\n\r\nWelcome PRIVATE")
	case "/broken":
		fmt.Fprint(w, "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n{}\r\nPRIVATE\r\n")
	case "/full":
		reply(w, "200 OK", "", strings.Repeat(" ", maxBodyBytes-15)+"PRIVATE Welcome")
	case "/long":
		reply(w, "200 OK", "", strings.Repeat(" ", maxBodyBytes-14)+"PRIVATE Welcome")
	case "/gzip":
		var packed bytes.Buffer
		packer := gzip.NewWriter(&packed)
		fmt.Fprint(packer, "Welcome PRIVATE")
		packer.Close()
		reply(w, "200 OK", "Content-Encoding: gzip\r\n", packed.String())
	default:
		reply(w, r.URL.Path[1:]+" PRIVATE", "", "PRIVATE")
	}
}

func TestConditionsOfAnHTTPCheck(t *testing.T) {
	const (
		halfSecond = catalog.Duration(500 * time.Millisecond)
		tooLong    = "the body is longer than the 4 MiB that a check reads"
	)
	type probe = catalog.Probe
	f := &fakeNet{names: map[string]string{"web": "192.0.2.1"}, respond: conditionServer}

	for _, c := range []struct {
		path           string
		probe          probe
		status, output string
	}{
		{"200", probe{StatusCodes: codes("200")}, "passing", "200 OK"},
		{"204", probe{StatusCodes: codes("200")}, "critical", "204 No Content; status_codes [200] failed: the status is 204"},
		{"401", probe{StatusCodes: codes("200", "401")}, "passing", "401 Unauthorized"},
		{"399", probe{StatusCodes: codes("200-399")}, "passing", "399"},
		{"400", probe{StatusCodes: codes("2XX", "300 - 399")}, "critical", "400 Bad Request; status_codes [2XX 300 - 399] failed: the status is 400"},
		{"429", probe{StatusCodes: codes("4xx")}, "passing", "429 Too Many Requests"},
		{"429", probe{StatusCodes: codes("2xx")}, "critical", "429 Too Many Requests; status_codes [2xx] failed: the status is 429"},
		{"429", probe{BodyContains: list("Welcome")}, "warning", "429 Too Many Requests"},
		{"503", probe{BodyNotContains: list("Error")}, "critical", "503 Service Unavailable"},
		{"moved", probe{StatusCodes: codes("200")}, "passing", "200 OK"},
		{"moved", probe{StatusCodes: codes("301"), DisableRedirects: true}, "passing", "301 Moved Permanently"},

		{"page", probe{BodyContains: list("<h1>", "Welcome"), BodyNotContains: list("Error")}, "passing", "200 OK"},
		{"page", probe{BodyContains: list("<h1>", "welcome")}, "critical", `200 OK; body_contains "welcome" failed: the body lacks that text`},
		{"page", probe{BodyNotContains: list("Error", "Welcome")}, "critical", `200 OK; body_not_contains "Welcome" failed: the body has that text`},
		{"page", probe{BodyContains: list("cafe\u0301", "th\u00e9")}, "passing", "200 OK"},
		{"page", probe{BodyJSON: list("!$.errors")}, "critical", "200 OK; body_json !$.errors failed: the body is not JSON"},
		{"404", probe{StatusCodes: codes("404"), BodyContains: list("Gone")}, "critical", `404 Not Found; body_contains "Gone" failed: the body lacks that text`},

		{"full", probe{BodyContains: list("Welcome"), BodyNotContains: list("Error")}, "passing", "200 OK"},
		{"long", probe{BodyContains: list("Welcom")}, "passing", "200 OK"},
		{"long", probe{BodyContains: list("Welcome")}, "critical", `200 OK; body_contains "Welcome" failed: ` + tooLong},
		{"long", probe{BodyNotContains: list("Error")}, "critical", `200 OK; body_not_contains "Error" failed: ` + tooLong},
		{"stuck", probe{BodyNotContains: list("Error")}, "critical", `200 OK; body_not_contains "Error" failed: the body did not end within the timeout`},
		{"broken", probe{BodyJSON: list("!$.errors")}, "critical", "200 OK; body_json !$.errors failed: the body broke off"},
		{"gzip", probe{BodyContains: list("Welcome")}, "passing", "200 OK"},
		{
			"gzip",
			probe{BodyNotContains: list("Error"), Header: http.Header{"Accept-Encoding": {"gzip"}}},
			"critical",
			`200 OK; body_not_contains "Error" failed: the body has a Content-Encoding that the check does not decode; do not set the header Accept-Encoding`,
		},

		{"slow", probe{MaxResponseTime: 2 * halfSecond}, "passing", "200 OK"},
		{"slow", probe{MaxResponseTime: halfSecond}, "critical", "200 OK; max_response_time 500ms failed: it took 800ms"},
		{"stuck", probe{MaxResponseTime: halfSecond}, "passing", "200 OK"},
		{"slow-body", probe{MaxResponseTime: halfSecond, BodyContains: list("Welcome")}, "critical", "200 OK; max_response_time 500ms failed: it took 800ms"},
	} {
		synctest.Test(t, func(t *testing.T) {
			c.probe.HTTP = "http://web/" + c.path
			if err := Validate(&c.probe); err != nil {
				t.Fatal(err)
			}

			want := Result{c.status, "HTTP GET " + c.probe.HTTP + ": " + c.output}
			if got := f.run(c.probe, 0); got != want {
				t.Errorf("%+v:\ngot  %q\nwant %q", c.probe, got, want)
			}
		})
	}
}

func TestFailedConditionsFitAnAlert(t *testing.T) {
	f := &fakeNet{names: map[string]string{"web": "192.0.2.1"}, respond: func(w io.Writer, _ *http.Request) {
		reply(w, "200 OK", "", healthJSON)
	}}
	expressions := list("$.status == 'DOWN'", "length($.data) > 2", "!$.token", "$.count == 3", "$.load < 0.5", "$.ready == true")
	longName := "$." + strings.Repeat("é", 200)

	for _, c := range []struct {
		path        string
		expressions []string
		wantEnd     string
	}{
		{"", expressions[:4], "; body_json $.count == 3 failed: $.count is 2"},
		{"", expressions, "; body_json $.count == 3 failed: $.count is 2; and 2 more"},
		{"api/v1/health", expressions, "; body_json !$.token failed: $.token exists; and 3 more"},
		{strings.Repeat("q", 300), expressions, "; body_json length($.data) > 2 failed: $.data is a list of 2 items; and 4 more"},
		{"", list(longName, "!$.token"), "é…; and 1 more"},
	} {
		synctest.Test(t, func(t *testing.T) {
			got := f.run(catalog.Probe{HTTP: "http://web/" + c.path, BodyJSON: c.expressions}, 0).Output
			if !strings.HasSuffix(got, c.wantEnd) || got != wire.FitReason(got) {
				t.Errorf("got %q (%d bytes), want at most %d bytes that end in %q", got, len(got), wire.MaxReason, c.wantEnd)
			}
		})
	}
}

func TestTheResponseTimeOfATCPCheck(t *testing.T) {
	// The first address is silent, so the connection takes nextAddress.
	f := &fakeNet{names: map[string]string{"db": "192.0.2.2 192.0.2.1"}}
	for limit, want := range map[time.Duration]Result{
		nextAddress:     {"passing", "TCP connect db:5432: Success"},
		nextAddress / 2: {"critical", "TCP connect db:5432: Success; max_response_time 150ms failed: it took 300ms"},
	} {
		synctest.Test(t, func(t *testing.T) {
			if got := f.run(catalog.Probe{TCP: "db:5432", MaxResponseTime: catalog.Duration(limit)}, 0); got != want {
				t.Errorf("got %q, want %q", got, want)
			}
		})
	}
}

const healthJSON = "\ufeff" + `{"status": "UP", "version": "1.10", "load": 0.93, "count": 2, "ready": false, "next": null, "token": "PRIVATE",
	"max-age": 5, "größe": 3, "data": [{"id": 1, "up": true}, {"id": 2, "up": false}], "db": {"name": "PRIVATE"},
	"echo": "you sent key-0123456789", "long": "0123456789012345678901234567890123456789012345678901234567890123PRIVATE"}`

func TestJSONConditions(t *testing.T) {
	p := &catalog.Probe{HTTP: "http://web/", Header: http.Header{"X-Key": {"key-0123456789"}}}
	body := responseBody{text: healthJSON, hide: func(text string) string { return hideEchoes(text, p) }}

	for expression, reason := range map[string]string{
		`$.status == 'UP'`:                       "",
		`$.status == "UP" && $.count == 2.0`:     "",
		`$.ready == false && $.next == null`:     "",
		`$.data[0].id == 1 || $.data[0].id == 2`: "",
		`length($.data) > 0 && $['max-age'] < 6`: "",
		`$.ready && !$.errors`:                   "",
		`match($.status, 'U.*')`:                 "",
		`match($.status, 'OK|UP')`:               "",
		`search($.status, 'P')`:                  "",
		`$.data[?@.up == true]`:                  "",

		`$.status == 'up'`:                  `$.status is "UP"`,
		`'DOWN' == $.status`:                `$.status is "UP"`,
		`$.version == 1.10`:                 `$.version is "1.10"`,
		`$.count == '2'`:                    `$.count is 2`,
		`$.ready == true`:                   `$.ready is false`,
		`$.load<0.8`:                        `$.load is 0.93`,
		`$.größe != 3`:                      `$.größe is 3`,
		`$.count == 3 || $.count == 4`:      `$.count is 2`,
		`$.count == $['max-age']`:           `$.count is 2, $['max-age'] is 5`,
		`$.nothing > 0`:                     `$.nothing is missing`,
		`length($.nothing) > 0`:             `$.nothing is missing`,
		`length($.data) > 2`:                `$.data is a list of 2 items`,
		`count($.data[?@.up == true]) >= 2`: `$.data[?@.up == true] selects 1 value`,
		`match($.status, 'D.*')`:            `$.status is "UP"`,
		`match($.status, $.nothing)`:        `$.status is "UP", $.nothing is missing`,
		`$.status == '$.token == 1'`:        `$.status is "UP"`,
		`!$.token`:                          `$.token exists`,
		`$.token && $.count == 3`:           `$.token exists, $.count is 2`,
		`length($.token) > 20`:              `$.token is a text of 7 characters`,
		`$.db == 'x'`:                       `$.db is an object with 1 key`,
		`$.echo == ''`:                      `$.echo is "you sent xxxxx"`,
		`$.long == ''`:                      `$.long is "0123456789012345678901234567890123456789012345678901234567890123…"`,
		`match($.status, 'U|DOWN')`:         `$.status is "UP"`,
	} {
		want := "[]"
		if reason != "" {
			want = "[body_json " + expression + " failed: " + reason + "]"
		}

		p.BodyJSON = list(expression)
		if got := fmt.Sprint(body.failures(p)); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
}

func TestJSONConditionsOnOddBodies(t *testing.T) {
	for _, c := range []struct{ body, expression, want string }{
		{`1`, `$ == 1`, "[]"},
		{`[]`, `length($) == 0`, "[]"},
		{`"PRIVATE"`, `$ == 'ok'`, "$ is a text of 7 characters]"},
		{`{"a": "abcdef"}`, `$.a == 'x'`, `$.a is "abc…"]`},
		{``, `!$.errors`, "the body is not JSON]"},
		{`{} PRIVATE`, `!$.errors`, "the body is not JSON]"},
		{strings.Repeat("[", 128) + strings.Repeat("]", 128), `!$..errors`, "[]"},
		{strings.Repeat("[", 129) + strings.Repeat("]", 129), `!$..errors`, "the body has more than 128 levels]"},
	} {
		body := responseBody{text: c.body, hide: strings.Clone}
		got := fmt.Sprint(body.failures(&catalog.Probe{BodyJSON: list(c.expression), OutputMaxSize: 3}))
		if !strings.HasSuffix(got, c.want) {
			t.Errorf("%s of %.20s: got %s, want the end %s", c.expression, c.body, got, c.want)
		}
	}
}

func TestWrongKeysAreRefused(t *testing.T) {
	type probe = catalog.Probe
	for _, c := range []struct {
		probe probe
		want  string
	}{
		{probe{StatusCodes: codes("20")}, `status_codes: got "20", want a code`},
		{probe{StatusCodes: codes("200, 401")}, "or a list of those"},
		{probe{StatusCodes: codes("< 400")}, "a range such as 200-399"},
		{probe{StatusCodes: codes("399-200")}, "status_codes: got"},
		{probe{StatusCodes: codes("20x")}, "status_codes: got"},
		{probe{StatusCodes: codes("301", "302")}, "add disable_redirects"},
		{probe{BodyContains: list("")}, "body_contains: an item is empty"},
		{probe{BodyContains: list(strings.Repeat("x", maxItemBytes+1))}, "at most 1024 bytes"},
		{probe{BodyNotContains: make([]string, maxItems+1)}, "at most 32 items"},
		{probe{BodyContains: list("pat(*Welcome*)")}, "body_contains: pat(…) is a pattern of Gatus"},
		{probe{BodyNotContains: list("a", "pat(*Error*)")}, "body_not_contains: pat(…) is a pattern of Gatus"},
		{probe{BodyContains: list("a"), Method: "HEAD"}, "method: the response to HEAD has no body"},
		{probe{BodyJSON: list("$.status == UP")}, "with texts in quotes"},
		{probe{BodyJSON: list("[BODY].status == 'UP'")}, "want a filter expression"},
		{probe{BodyJSON: list("$.a][?$.b")}, "want a filter expression"},
		{probe{BodyJSON: list("$.a, 0")}, "want a filter expression"},
		{probe{BodyJSON: list("length($.a)")}, "want a filter expression"},
		{probe{BodyJSON: list("match($.a, '*john')")}, "the pattern"},
		{probe{MaxResponseTime: 500}, "max_response_time: want at least 1ms"},
		{probe{MaxResponseTime: -1}, "max_response_time: want at least 1ms"},
		{probe{BearerTokenFile: "../token"}, "want the name of a file"},
		{probe{BearerTokenFile: "/run/token"}, "want the name of a file"},
		{probe{BearerTokenFile: "a", Header: http.Header{"authorization": {"b"}}}, "sets the header Authorization twice"},
		{probe{HeaderFiles: map[string]string{"X Key": "a"}}, "want the name of a header"},
		{probe{HeaderFiles: map[string]string{"X-Key": ""}}, "want the name of a file"},
		{probe{DNS: "https://example.com"}, "dns: want a name"},
		{probe{DNS: "192.0.2.53"}, "put a server into dns_server"},
		{probe{DNS: "a.test", DNSType: "AXFR"}, "want one of A, AAAA"},
		{probe{DNS: "a.test", DNSServer: "udp://192.0.2.53"}, "dns_server: want a host"},
		{probe{DNS: "a.test", DNSServer: ":53"}, "dns_server: want a host"},
		{probe{DNS: "a.test", DNSValues: list("b.test")}, "want an IPv4 address"},
	} {
		if c.probe.DNS == "" {
			c.probe.HTTP = "http://web/"
		}

		err := Validate(&c.probe)
		if _, ok := errors.AsType[*KeyError](err); !ok || !strings.Contains(err.Error(), c.want) {
			t.Errorf("got %v, want a KeyError with %q", err, c.want)
		}
	}
}

func FuzzConditions(f *testing.F) {
	for _, seed := range []string{"2xx", "200-399", `$.status == 'U\'P'`, `count($..id) > 2 && !$['a']`, `search($.status, '[A-Z]')`} {
		f.Add(seed, healthJSON)
	}

	f.Fuzz(func(t *testing.T, text, body string) {
		if first, last, err := parseStatusRange(catalog.StatusRange(text)); err == nil && (first < 100 || last < first) {
			t.Errorf("got the range %d to %d, want status codes", first, last)
		}

		if len(text) > 60 || validateExpression(text) != nil { // a long one may take exponential time
			return
		}
		failures := responseBody{text: body, hide: strings.Clone}.failures(&catalog.Probe{BodyJSON: list(text)})
		if len(failures) > 1 {
			t.Errorf("got %q, want at most one failure", failures)
		}
	})
}

func BenchmarkParseExpression(b *testing.B) {
	for b.Loop() {
		if _, err := parseExpression(`$.status == 'UP' && length($.data) > 0`); err != nil {
			b.Fatal(err)
		}
	}
}
