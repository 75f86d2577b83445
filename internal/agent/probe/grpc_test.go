package probe

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/internal/catalog"
)

// The module grpcresolver runs the agent against grpc-go. These responses include broken ones.
var healthResponses = map[string]struct{ body, code, want string }{
	"serving":        {"\x00\x00\x00\x00\x02\x08\x01", "0", "success"},
	"unknown fields": {"\x00\x00\x00\x00\x07\x12\x01x\x08\x01\x18\x02", "0", "success"},
	"not serving":    {"\x00\x00\x00\x00\x02\x08\x02", "0", "serving status: NOT_SERVING"},
	"empty message":  {"\x00\x00\x00\x00\x00", "0", "serving status: UNKNOWN"},
	"new status":     {"\x00\x00\x00\x00\x02\x08\x09", "0", "serving status: 9"},
	"late error":     {"\x00\x00\x00\x00\x02\x08\x01", "14", "code = Unavailable desc = 100% busy"},
	"no code":        {"\x00\x00\x00\x00\x02\x08\x01", "", "code = missing"},
	"no message":     {"", "0", errMalformed.Error()},
	"compressed":     {"\x01\x00\x00\x00\x02\x08\x01", "0", errMalformed.Error()},
	"wrong length":   {"\x00\xff\xff\xff\xff\x08\x01", "0", errMalformed.Error()},
	"cut field":      {"\x00\x00\x00\x00\x03\x08\x01\x12", "0", errMalformed.Error()},
	"large":          {strings.Repeat("x", 2*maxGRPCResponse), "0", "too large"},
	"redirect":       {want: "not gRPC: status 307"},
}

func TestGRPCPassesOnlyWhenServing(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		request, _ := io.ReadAll(r.Body)
		service := string(request[grpcPrefix+2:])
		if service == "redirect" || r.Host != "api.test" {
			http.Redirect(w, r, "/login", http.StatusTemporaryRedirect)
			return
		}
		w.Header().Set("Content-Type", "application/grpc+proto")
		w.Header().Set(http.TrailerPrefix+"Grpc-Status", healthResponses[service].code)
		w.Header().Set(http.TrailerPrefix+"Grpc-Message", "100%25 busy")
		fmt.Fprint(w, healthResponses[service].body)
	}))
	server.EnableHTTP2 = true
	server.StartTLS()
	defer server.Close()
	for service, r := range healthResponses {
		p := catalog.Probe{GRPC: server.Listener.Addr().String() + "/" + service, GRPCUseTLS: true, TLSSkipVerify: true, TLSServerName: "api.test"}
		got := Network{}.Run(t.Context(), &p, time.Minute)
		if !strings.Contains(got.Output, r.want) || (got.Status == catalog.Passing) != (r.want == "success") {
			t.Errorf("%s: got %v, want %q", service, got, r.want)
		}
	}
}

func TestGRPCVerifiesTheNameOfATrustedCertificate(t *testing.T) {
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", grpcContentType)
		w.Header().Set(http.TrailerPrefix+"Grpc-Status", "0")
		fmt.Fprint(w, healthResponses["serving"].body)
	}))
	server.EnableHTTP2 = true
	server.StartTLS()
	defer server.Close()
	roots := x509.NewCertPool()
	roots.AddCert(server.Certificate())
	for name, want := range map[string]string{"": "success", "example.com": "success", "api.test": "not api.test"} {
		p := catalog.Probe{GRPC: server.Listener.Addr().String(), GRPCUseTLS: true, TLSServerName: name}
		got := Network{}.runGRPC(t.Context(), &p, time.Minute, &tls.Config{ServerName: name, RootCAs: roots})
		if !strings.Contains(got.Output, want) || (got.Status == catalog.Passing) != (want == "success") {
			t.Errorf("server name %q: got %v, want %q", name, got, want)
		}
	}
}

// The bubble also fails if a connection or a goroutine outlives the probe.
func TestGRPCGivesUpOnASilentServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		silent := Network{Dial: func(context.Context, string, string) (net.Conn, error) {
			client, server := net.Pipe()
			go func() { _, _ = io.Copy(io.Discard, server) }()
			return client, nil
		}}
		for _, useTLS := range []bool{false, true} {
			began := time.Now()
			got := silent.Run(t.Context(), &catalog.Probe{GRPC: "192.0.2.1:9", GRPCUseTLS: useTLS}, 3*time.Second)
			if want := (Result{catalog.Critical, "gRPC check 192.0.2.1:9: no response within 3s"}); got != want || time.Since(began) != 3*time.Second {
				t.Errorf("TLS %v: got %v after %v", useTLS, got, time.Since(began))
			}
		}
	})
}

func TestGRPCTargetsAreGuarded(t *testing.T) {
	for target, valid := range map[string]bool{
		"db:1": true, ":1/": true, "[::1]:1/a.B/c": true, "db": false, "db/a:1": false, "http://db:1": false, "169.254.0.3:1/a": false,
	} {
		if err := Validate(&catalog.Probe{GRPC: target}); (err == nil) != valid {
			t.Errorf("%s: got %v", target, err)
		}
	}
	f := &fakeNet{names: map[string]string{"db.test": "169.254.0.3"}}
	if got := f.run(catalog.Probe{GRPC: "db.test:1"}, 0); !strings.Contains(got.Output, "link-local") || len(f.dialed) > 0 {
		t.Errorf("got %v after dialing %v", got, f.dialed)
	}
}

func FuzzDecodeHealth(f *testing.F) {
	for _, r := range healthResponses {
		f.Add([]byte(r.body[:min(len(r.body), 64)]))
	}
	f.Fuzz(func(t *testing.T, body []byte) {
		if status, err := decodeHealth(body); (status == "") == (err == nil) {
			t.Errorf("got %q, %v", status, err)
		}
	})
}
