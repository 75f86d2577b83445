package probing

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
)

// startRedirector returns a Dial that leads every host to a server, with TLS on port 443. That server
// redirects to the parameter "to", and otherwise repeats the request.
func startRedirector(t *testing.T) func(ctx context.Context, network, addr string) (net.Conn, error) {
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if to := r.URL.Query().Get("to"); to != "" {
			w.Header().Set("Location", to)
			w.WriteHeader(http.StatusTemporaryRedirect)
			return
		}
		body, _ := io.ReadAll(r.Body)
		fmt.Fprintf(w, "host=%s body=%s %v", r.Host, body, r.Header)
	})
	plain := httptest.NewServer(handler)
	t.Cleanup(plain.Close)
	secure := httptest.NewTLSServer(handler)
	t.Cleanup(secure.Close)

	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		server := plain
		if strings.HasSuffix(addr, ":443") {
			server = secure
		}
		return new(net.Dialer).DialContext(ctx, network, server.Listener.Addr().String())
	}
}

func TestProbeKeepsItsSecretsOnItsHost(t *testing.T) {
	dial := startRedirector(t)
	for _, c := range []struct {
		from, to string
		leaves   bool
	}{
		{"http://me:secret@shop.test", "/final", false},
		{"http://shop.test", "http://SHOP.test:80/", false},
		{"http://shop.test", "https://shop.test/", false},
		{"http://me:secret@shop.test", "//other.test/", true},
		{"http://shop.test", "http://www.shop.test/", true},
		{"http://shop.test", "http://shop.test:8080/", true},
		{"http://shop.test:8080", "https://shop.test/", true},
		{"https://shop.test", "http://shop.test/", true},
		{"https://shop.test", "https://other.test/", true},
		{"http://shop.test", "http://other.test/?to=/final", true},
		{"http://shop.test", "http://other.test/?to=http://shop.test/", true},
	} {
		res, err := HTTP{
			URL:             c.from + "/?key=secret&to=" + url.QueryEscape(c.to),
			Method:          http.MethodPost,
			Header:          http.Header{"X-Key": {"secret"}, "User-Agent": {"secret"}, "Host": {"secret.test"}},
			PublicHeader:    http.Header{"User-Agent": {"public"}},
			Body:            "secret",
			FollowRedirects: true,
			TLS:             &tls.Config{InsecureSkipVerify: true},
			Dial:            dial,
		}.Fetch(t.Context())
		if err != nil {
			t.Errorf("%s to %s: %v", c.from, c.to, err)
			continue
		}

		want := []string{"X-Key:[secret]", "User-Agent:[secret]", "body=secret"}
		if c.leaves {
			want = []string{"User-Agent:[public]"}
		}
		for _, part := range want {
			if !strings.Contains(res.Body, part) {
				t.Errorf("%s to %s: got %s, want %s", c.from, c.to, res.Body, part)
			}
		}

		if c.leaves && (strings.Contains(res.Body, "secret") || strings.Contains(res.Body, "Authorization")) {
			t.Errorf("%s to %s: got %s, want no secret", c.from, c.to, res.Body)
		}
		if res.OtherHost != c.leaves {
			t.Errorf("%s to %s: got OtherHost %v, want %v", c.from, c.to, res.OtherHost, c.leaves)
		}
	}
}
