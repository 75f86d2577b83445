package doctor

import (
	"crypto/tls"
	"fmt"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/secret"
)

// startSecuredFake serves answers as node n1, with the certificate that a node makes whose
// clock shows now. It returns the endpoint.
func startSecuredFake(t *testing.T, keys *secret.Keys, now time.Time, answers map[string]string) string {
	t.Helper()
	fake := &clitest.FakeNode{Responses: answers}
	server := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set(wire.HeaderNode, "n1")
		w.Header().Set(wire.HeaderLeader, "n1")
		fake.ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(now))
		certificate, err := keys.HTTPConfig(nil).GetCertificate(&tls.ClientHelloInfo{})
		if err != nil {
			t.Fatal(err)
		}
		server.TLS = &tls.Config{Certificates: []tls.Certificate{*certificate}}
	})
	server.Config.ErrorLog = slog.NewLogLogger(slog.DiscardHandler, slog.LevelError)
	server.StartTLS()
	return server.URL
}

func TestDoctorNamesWhyTLSFails(t *testing.T) {
	keys := loadSecret(t, clitest.WriteFile(t, secret.New()))
	foreign := loadSecret(t, clitest.WriteFile(t, secret.New()))
	t.Setenv("ROLLCALL_TOKEN", keys.AdminTokens()[0].Text())
	plain := httptest.NewServer(&clitest.FakeNode{})
	defer plain.Close()
	now := time.Now()
	knowsPlain := startSecuredFake(t, keys, now, map[string]string{
		"GET /v1/cluster": fmt.Sprintf(`{"cluster_id":"c1","nodes":[{"id":"n2","gossip":"dead","http_addr":"%s"}]}`, plain.Listener.Addr()),
	})
	for addr, want := range map[string]string{
		startSecuredFake(t, foreign, now, nil):           `fail +tls .* foreign CA`,
		startSecuredFake(t, keys, now.Add(3*day), nil):   `fail +clocks .* the clock of this machine says`,
		startSecuredFake(t, keys, now.Add(-40*day), nil): `fail +clocks .* the clock of this machine says`,
		command.WithHTTPS(plain.URL):                     `fail +secret .* without the secret`,
		knowsPlain:                                       `fail +secret +node n2 .* without the secret(?s:.*)the secret of the others`,
	} {
		if out, _ := rollcall.Run(t, exit.Failed, "doctor", "--addr", addr); !regexp.MustCompile(want).MatchString(out) {
			t.Errorf("want %q in:\n%s", want, out)
		}
	}
}

func TestDoctorNamesANodeThatWasLeftWithoutTheSecret(t *testing.T) {
	e := healthyCluster()
	for i, mode := range []string{wire.AccessOptional, wire.AccessOptional, wire.AccessOpen} {
		e.reports[i].access = &wire.Access{Mode: mode}
	}
	if f := e.checkSecurity()[0]; f.Verdict != verdictFail || !strings.Contains(f.Found, "no secret on n3") {
		t.Errorf("%+v", f)
	}
}

func TestDoctorWarnsOfANodeThatIsOpenToOtherMachines(t *testing.T) {
	e := healthyCluster()
	for _, v := range e.reports {
		v.access = &wire.Access{Mode: wire.AccessOpen, LocalOnly: true}
	}
	if got := e.checkSecurity()[0]; got.Verdict != verdictOK {
		t.Errorf("got %+v, want ok for local nodes", got)
	}

	e.reports[1].access.LocalOnly = false
	if got := e.checkSecurity()[0]; got.Verdict != verdictWarn || !strings.Contains(got.Found, "no secret on n2:") {
		t.Errorf("got %+v, want a warning about n2", got)
	}
}

func TestDoctorNamesOnlySomeOfManyClients(t *testing.T) {
	v := endpointReport{node: "n1", unsecured: wire.UnsecuredClients{Clients: make([]wire.UnsecuredClient, 500)}}
	if out := v.checkClients(); len(out) != maxNamedClients+1 || !strings.Contains(out[maxNamedClients].Found, "more such clients") {
		t.Errorf("%+v", out)
	}
}
