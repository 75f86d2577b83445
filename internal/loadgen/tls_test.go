package loadgen

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

func TestRunOverTLSWithAToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newFakeCluster()
		cluster.refuse = func(r *http.Request) *wire.Problem {
			if r.Header.Get("Authorization") != "Bearer right" {
				return wire.NewProblem(wire.CodeUnauthenticated, "as the test says")
			}
			return nil
		}
		sessions := &fakeSessions{fakeCluster: cluster}
		handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			if p := cluster.refuse(r); p != nil {
				respond(w, p.Status, p)
				return
			}
			sessions.ServeHTTP(w, r)
		})
		server := &httptest.Server{Listener: newFakeHost(t).listen(t), Config: &http.Server{Handler: handler, ErrorLog: log.New(io.Discard, "", 0)}}
		server.StartTLS()
		defer server.Close()
		config := Config{Target: Target{Endpoints: []string{server.URL}, Token: "right"}, Leases: 8, Workers: 2}
		if _, err := RunGrant(t.Context(), config); !errors.As(err, new(*tls.CertificateVerificationError)) {
			t.Errorf("with an unknown CA: %v", err)
		}
		trusting := server.Client().Transport.(*http.Transport).TLSClientConfig
		config.TLS = func(string) *tls.Config { return trusting }
		if _, err := RunGrant(t.Context(), config); !errors.As(err, new(x509.HostnameError)) {
			t.Errorf("with a certificate for another host: %v", err)
		}
		trusting.ServerName = server.Certificate().DNSNames[0]
		config.Duration = 100 * time.Millisecond
		for _, config.Mode = range []string{ModeSingle, ModeBatch, ModeSession} {
			got, err := Run(t.Context(), config)
			if err != nil || got.Grants != 8 || got.Renewals == 0 || got.Errors != got.ErrorCodes["overloaded"] || got.LeasesLeft != 0 {
				t.Errorf("%s: %+v, %v", config.Mode, got, err)
			}
		}
	})
}
