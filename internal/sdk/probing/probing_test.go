package probing

import (
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"log"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"
)

func TestHTTPProbeOptions(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/moved":
			http.Redirect(w, r, "/", http.StatusTemporaryRedirect)
		case "/long":
			w.Write(make([]byte, 2*maxProbeBody))
		default:
			body, _ := io.ReadAll(r.Body)
			fmt.Fprint(w, r.Method, " ", r.Host, " ", r.Header["X-A"], " ", string(body))
		}
	}))
	defer server.Close()
	p := HTTP{URL: server.URL + "/moved", Method: "POST", Header: http.Header{"host": {"shop"}, "x-a": {"1", "2"}}, Body: "ping"}
	if err := p.Check(t.Context()); err == nil || !strings.Contains(err.Error(), "307") {
		t.Errorf("without FollowRedirects: %v", err)
	}
	p.FollowRedirects = true
	if res, err := p.Fetch(t.Context()); err != nil || res != (Response{StatusCode: 200, Status: "200 OK", Body: "POST shop [1 2] ping"}) {
		t.Errorf("Fetch = %+v, %v", res, err)
	}
	if res, err := (HTTP{URL: server.URL + "/long"}).Fetch(t.Context()); err != nil || len(res.Body) != maxProbeBody {
		t.Errorf("read %d bytes, %v", len(res.Body), err)
	}
}

func TestProbesVerifyCertificates(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	server.Config.ErrorLog, server.EnableHTTP2 = log.New(io.Discard, "", 0), true
	server.StartTLS()
	defer server.Close()
	roots := server.Client().Transport.(*http.Transport).TLSClientConfig.RootCAs
	for config, valid := range map[*tls.Config]bool{{}: false, {RootCAs: roots}: true, {RootCAs: roots, ServerName: "other.test"}: false} {
		for _, probe := range []Probe{HTTP{URL: server.URL, TLS: config}.Check, TCP{Addr: server.Listener.Addr().String(), TLS: config}.Check} {
			if err := probe(t.Context()); (err == nil) != valid {
				t.Errorf("with roots: %v, for the name %q: %v", config.RootCAs != nil, config.ServerName, err)
			}
		}
	}
}

// The bubble fails if a goroutine stays behind.
func TestTimeoutEndsDialAndHandshake(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		hang := func(ctx context.Context, _, _ string) (net.Conn, error) {
			<-ctx.Done()
			return nil, ctx.Err()
		}
		silent := func(context.Context, string, string) (net.Conn, error) {
			conn, _ := net.Pipe()
			return conn, nil
		}
		for _, dial := range []func(context.Context, string, string) (net.Conn, error){hang, silent} {
			for _, probe := range []Probe{
				HTTP{URL: "https://shop.test", Timeout: time.Second, Dial: dial}.Check,
				TCP{Addr: "shop.test:443", Timeout: time.Second, Dial: dial, TLS: &tls.Config{}}.Check,
			} {
				began := time.Now()
				if err := probe(context.Background()); err == nil || time.Since(began) != time.Second {
					t.Errorf("after %v: %v", time.Since(began), err)
				}
			}
		}
	})
}

func TestErrorOfAnHTTPProbeHasNoCredentials(t *testing.T) {
	server := httptest.NewServer(http.NotFoundHandler())
	defer server.Close()
	host := server.Listener.Addr().String()
	target := "http://secret:secret@" + host + "/health?key=secret#secret"
	refuse := func(context.Context, string, string) (net.Conn, error) { return nil, net.ErrClosed }

	for _, p := range []HTTP{{URL: target}, {URL: target, Dial: refuse}} {
		if text := fmt.Sprint(p.Check(t.Context())); strings.Contains(text, "secret") || !strings.Contains(text, "probe http://"+host+"/health: ") {
			t.Errorf("got %s", text)
		}
	}
	if err := (HTTP{URL: "http://me:secret@bad host/"}).Check(t.Context()); err == nil || strings.Contains(err.Error(), "secret") {
		t.Errorf("got %v", err)
	}
}
