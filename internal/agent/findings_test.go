package agent

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// site is an HTTPS server whose certificate can be replaced. Without one, its handshakes fail.
type site struct {
	*httptest.Server
	certificate atomic.Pointer[tls.Certificate]
}

func newSite(t *testing.T, handler http.Handler) *site {
	s := &site{Server: httptest.NewUnstartedServer(handler)}
	s.Config.ErrorLog = log.New(io.Discard, "", 0)
	s.TLS = &tls.Config{GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
		return &tls.Config{GetCertificate: func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return s.certificate.Load(), nil }}, nil
	}}
	s.StartTLS()
	t.Cleanup(s.Close)
	return s
}

// renew installs a new certificate, and returns its expiry as an incident has it.
func (s *site) renew(t *testing.T, days int) string {
	public, private, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{NotAfter: time.Now().UTC().AddDate(0, 0, days)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		t.Fatal(err)
	}
	s.certificate.Store(&tls.Certificate{Certificate: [][]byte{der}, PrivateKey: private})
	return template.NotAfter.Format(time.DateTime) + " UTC"
}

// awaitIncident waits until the only open incident has all these parts. Without parts, none may be open.
func awaitIncident(t *testing.T, client *clientsdk.Client, parts ...string) {
	t.Helper()
	testenv.Retry(t, time.Minute, func() error {
		var page wire.Incidents
		if _, _, err := client.Do(t.Context(), http.MethodGet, wire.PathIncidents, nil, nil, &page); err != nil {
			return err
		}
		open := slices.DeleteFunc(page.Incidents, func(in wire.Incident) bool { return in.Outcome != "" })
		text := fmt.Sprintf("%+v", open)
		if len(open) != min(len(parts), 1) || slices.ContainsFunc(parts, func(part string) bool { return !strings.Contains(text, part) }) {
			return fmt.Errorf("the open incidents are %s, want %q", text, parts)
		}
		return nil
	})
}

func TestACheckOfAMachineWithoutServicesOpensAnIncident(t *testing.T) {
	t.Parallel()
	server := rollcalltest.New(t)
	client, a := server.Client(), start(t, configOf(t, server, "m1"))
	a.want(`PUT /v1/agent/check/register {"Name":"raid","TTL":"1h"}`, 200, "")
	a.want(`PUT /v1/agent/check/register {"Name":"unreported","TTL":"1h"}`, 200, "")
	a.want(`PUT /v1/agent/check/update/raid {"Status":"critical","Output":"md0 is\ndegraded"}`, 200, "")
	awaitIncident(t, client, "machine m1 is unhealthy", "is unhealthy: raid: md0 is degraded Count:1")
	if l, err := client.Lease(t.Context(), "agent:m1"); err != nil || l.State != "alive" || l.Check != nil {
		t.Errorf("the machine's lease is %+v, %v; want it alive", l, err)
	}
	a.want("PUT /v1/agent/check/pass/raid", 200, "")
	awaitIncident(t, client)
}

func TestAnExpiringCertificateIsAWarningUntilItsRenewal(t *testing.T) {
	t.Parallel()
	shop := newSite(t, http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	front := newSite(t, http.RedirectHandler(shop.URL, http.StatusFound))
	front.renew(t, 90)
	expiry := shop.renew(t, 3)
	server := rollcalltest.New(t)
	client, cfg := server.Client(), configOf(t, server, "m1")
	cfg.Services = filepath.Join(t.TempDir(), "services.yaml")
	write := func(tag string, days int) {
		text := fmt.Sprintf("services: [{name: shop, tags: [%s], check: {http: %q, interval: 1s, tls_skip_verify: true, tls_warn_days: %d}}]", tag, front.URL, days)
		if err := os.WriteFile(cfg.Services, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write("test", 14)
	a := start(t, cfg)
	warning := []string{"{ID:1 ", "Service:shop", "certificate of shop@m1 expires at " + expiry, "Severity:warning Source:certificate Machines:[m1]"}
	awaitIncident(t, client, append(warning, "Tags:[test]")...)
	a.await("GET /v1/health/service/shop?passing", 200, "shop")

	write("prod", 14)
	a.want("PUT /v1/agent/reload", 200, "")
	awaitIncident(t, client, append(warning, "Tags:[prod]")...)

	t.Log("the agent restarts while the target of the redirect is down")
	a.stop()
	old := shop.certificate.Swap(nil)
	a = start(t, cfg)
	a.await("GET /v1/health/service/shop", 200, "tls: ")
	if l, err := client.Lease(t.Context(), "agent:m1"); err != nil || !strings.HasPrefix(l.Meta["certificates.0"], "shop@m1=") {
		t.Errorf("the machine's lease is %+v, %v; want it to have the certificate", l, err)
	}
	shop.certificate.Store(old)
	a.await("GET /v1/health/service/shop?passing", 200, "shop")
	awaitIncident(t, client, warning...)

	shop.renew(t, 60)
	awaitIncident(t, client)
	awaitIncident(t, client, "expires at "+front.renew(t, 13))
	write("prod", 0)
	a.want("PUT /v1/agent/reload", 200, "")
	awaitIncident(t, client)
}
