package doctor

import (
	"context"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/query"
	"github.com/rollcall/rollcall/internal/node"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/secret"
)

// startRotatingNode starts a node with two secrets and a certificate for localhost that
// expires tomorrow.
func startRotatingNode(t *testing.T) (addr string, s config.Security) {
	dir := t.TempDir()
	s = config.Security{SecretFile: dir + "/secret", TLSCert: dir + "/cert", TLSKey: dir + "/key"}
	key := ed25519.NewKeyFromSeed(make([]byte, ed25519.SeedSize))
	template := &x509.Certificate{DNSNames: []string{"localhost"}, NotBefore: time.Now().Add(-day), NotAfter: time.Now().Add(day)}
	certDER, certErr := x509.CreateCertificate(rand.Reader, template, template, key.Public(), key)
	keyDER, keyErr := x509.MarshalPKCS8PrivateKey(key)
	if err := errors.Join(certErr, keyErr,
		os.WriteFile(s.SecretFile, []byte(secret.New()+"\n"+secret.New()), 0o600),
		os.WriteFile(s.TLSCert, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certDER}), 0o600),
		os.WriteFile(s.TLSKey, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: keyDER}), 0o600),
	); err != nil {
		t.Fatal(err)
	}
	n, err := node.Open(config.Config{
		NodeID: "n1", DataDir: dir + "/data", Security: s, HTTPAddr: "127.0.0.1:0", RaftAddr: "127.0.0.1:0", GossipAddr: "127.0.0.1:0",
	})
	if err != nil {
		t.Fatal(err)
	}
	stopped := make(chan error, 1)
	go func() { stopped <- n.Run(t.Context()) }()
	t.Cleanup(func() {
		if err := <-stopped; err != nil {
			t.Error(err)
		}
	})
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	if err := n.Ready(ctx); err != nil {
		t.Fatal(err)
	}
	return n.HTTPAddr(), s
}

func loadSecret(t *testing.T, path string) *secret.Keys {
	t.Helper()
	keys, err := secret.Load(path)
	if err != nil {
		t.Fatal(err)
	}
	return keys
}

func expectFinding(t *testing.T, addr, pattern string) {
	t.Helper()
	var out strings.Builder
	rollcall.Exec([]string{"doctor", "--addr", addr}, &out, io.Discard)
	if !regexp.MustCompile(pattern).MatchString(out.String()) {
		t.Errorf("want %q in:\n%s", pattern, &out)
	}
}

func TestOwnCertificateAndOldPins(t *testing.T) {
	addr, s := startRotatingNode(t)
	tokens := loadSecret(t, s.SecretFile).AdminTokens()
	current, old, unpinned := tokens[0], tokens[1], tokens[0]
	unpinned.Pin = wire.Pin{}

	t.Setenv("ROLLCALL_TOKEN", unpinned.Text())
	clitest.Of(query.Commands).Run(t, exit.Done, "services", "--addr", strings.Replace(addr, "127.0.0.1", "https://localhost", 1), "--cacert", s.TLSCert)
	t.Setenv("ROLLCALL_TOKEN", current.Text())
	expectFinding(t, addr, `warn +tls +the certificate of n1 .* expires soon(?s:.*)ok +pins`)
	t.Setenv("ROLLCALL_TOKEN", old.Text())
	clitest.Of(query.Commands).Run(t, exit.Done, "services", "--addr", addr)
	t.Setenv("ROLLCALL_TOKEN", current.Text())
	expectFinding(t, addr, `warn +pins +127.0.0.1 .* old pin in token first.*\n.*token repin`)
}

func TestDoctorReportsCertificatesAndStreams(t *testing.T) {
	keys := loadSecret(t, clitest.WriteFile(t, secret.New()))
	t.Setenv("ROLLCALL_TOKEN", keys.AdminTokens()[0].Text())
	addr := startSecuredFake(t, keys, time.Now().Add(-29*day), map[string]string{
		"GET /v1/access":           `{"mode":"optional","tls_cert_expires_at":"2020-01-01T00:00:00.000Z"}`,
		"GET /v1/access/unsecured": `{"clients":[{"address":"192.0.2.1","plain_text":true,"streams":2}]}`,
	})
	expectFinding(t, addr, `fail +tls +the certificate of n1 .* expired at 2020`)
	expectFinding(t, addr, `warn +tls +the certificate at https://.* expires soon`)
	expectFinding(t, addr, `warn +clients +192.0.2.1 .* in plain text: 2 open streams`)
}
