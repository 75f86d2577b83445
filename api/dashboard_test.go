package api_test

import (
	"compress/gzip"
	"encoding/json"
	"io"
	"net/http/httptest"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

func TestRootIsThePageOnlyForBrowsers(t *testing.T) {
	_, c := newServer(t)
	for accept, want := range map[string]string{
		"text/html,application/xhtml+xml,*/*;q=0.8": "<!doctype html>",

		"":              "rollcall test",
		"*/*":           "rollcall test",
		"text/*":        "rollcall test",
		"text/html;q=0": "rollcall test",
	} {
		r := c.do("GET", "/", "", header("Accept", accept)).is(200)
		if !strings.HasPrefix(strings.ToLower(string(r.body)), want) || r.Header.Get("Vary") != "Accept" {
			t.Errorf("Accept %q: %.40q with %v", accept, r.body, r.Header)
		}
	}
}

func TestRequestsOfTheRootTextRenewALease(t *testing.T) {
	_, c := newServer(t)
	text := string(c.do("GET", "/", "").is(200).body)
	requests := regexp.MustCompile(`(?m)^  (PUT|POST) (\S+) +(\{.*\})$`).FindAllStringSubmatch(text, -1)
	if len(requests) != 2 {
		t.Fatalf("want a registration and a heartbeat in:\n%s", text)
	}
	register, heartbeat := requests[0], requests[1]

	var grant wire.Grant
	if err := json.Unmarshal(c.do(register[1], register[2], register[3]).is(201).body, &grant); err != nil {
		t.Fatal(err)
	}
	body := strings.Replace(heartbeat[3], "EPOCH", strconv.FormatUint(grant.Epoch, 10), 1)
	if r := c.do(heartbeat[1], heartbeat[2], body).is(200); !strings.Contains(string(r.body), `"duplicate":false`) {
		t.Errorf("the heartbeat has renewed nothing: %s", r.body)
	}
}

func TestDashboardFilesHaveTypesTagsAndThePolicy(t *testing.T) {
	_, c := newServer(t)
	get := func(path, tag string) *httptest.ResponseRecorder {
		w, r := httptest.NewRecorder(), httptest.NewRequest("GET", c.base+path, nil)
		r.Header.Set("Accept", "text/html")
		r.Header.Set("If-None-Match", tag)
		c.api.Handler().ServeHTTP(w, r)
		return w
	}
	tag := "" // of the file before, which must not match
	for _, tt := range []struct{ path, media string }{
		{"/", "text/html"},
		{"/dashboard/main.js", "text/javascript"},
		{"/dashboard/base.css", "text/css"},
		{"/dashboard/third_party/SHA256SUMS", "text/plain"},
	} {
		w := get(tt.path, tag)
		if w.Code != 200 || w.Header().Get("Content-Type") != tt.media+"; charset=utf-8" || w.Header().Get("Cache-Control") != "no-cache" {
			t.Errorf("%s: %d %v", tt.path, w.Code, w.Header())
		}
		policy := w.Header().Get("Content-Security-Policy")
		for _, want := range []string{"default-src 'none';", "connect-src 'self';", "frame-ancestors 'none';", "require-trusted-types-for 'script';"} {
			if !strings.Contains(policy, want) || strings.Contains(policy, "unsafe") {
				t.Errorf("%s: want %s and nothing unsafe in %q", tt.path, want, policy)
			}
		}
		tag = w.Header().Get("Etag")
		if again := get(tt.path, tag); again.Code != 304 || again.Body.Len() > 0 {
			t.Errorf("%s with its ETag: %d", tt.path, again.Code)
		}
	}
}

func TestScriptsAreCompressedOnRequest(t *testing.T) {
	_, c := newServer(t)
	get := func(encodings string) *httptest.ResponseRecorder {
		w, r := httptest.NewRecorder(), httptest.NewRequest("GET", c.base+"/dashboard/main.js", nil)
		r.Header.Set("Accept-Encoding", encodings)
		c.api.Handler().ServeHTTP(w, r)
		return w
	}
	plain := get("")
	for encodings, want := range map[string]string{"": "", "br": "", "gzip;q=0": "", "deflate, gzip, br": "gzip"} {
		h := get(encodings).Header()
		if h.Get("Content-Encoding") != want || h.Get("Vary") != "Accept-Encoding" || (h.Get("Etag") == plain.Header().Get("Etag")) != (want == "") {
			t.Errorf("Accept-Encoding %q: %v", encodings, h)
		}
	}
	unpacked, err := gzip.NewReader(get("gzip").Body)
	if err != nil {
		t.Fatal(err)
	}
	if body, err := io.ReadAll(unpacked); err != nil || string(body) != plain.Body.String() {
		t.Errorf("%.40q, %v", body, err)
	}
}

func TestOnlyFilesAreUnderDashboard(t *testing.T) {
	_, c := newServer(t)
	for _, name := range []string{"", "none.js", "index.html", "third_party", "third_party/", "../dashboard.go", "..%2Fdashboard.go"} {
		c.do("GET", "/dashboard/"+name, "").refuses(wire.CodeNotFound)
	}
	c.do("HEAD", "/dashboard/main.js", "").is(200)
	c.do("POST", "/dashboard/main.js", "").refuses(wire.CodeMethodNotAllowed)
}
