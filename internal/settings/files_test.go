package settings

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/x509"
	"encoding/pem"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/secret"
)

func TestReloadNamesChangedFiles(t *testing.T) {
	t.Chdir(t.TempDir())
	write := func(name, content string) {
		if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	files := []struct{ name, content, want string }{
		{"url", "http://hook/V", "notify: the URL of receiver ops"},
		{"headers", "Authorization: V", "notify: the headers of receiver ops"},
		{"template", `["V ${text} ${secret}"]`, "notify: the template of receiver ops"},
		{"key", "V", "notify: the secret of receiver ops"},
		{"smtp", "smtp://user:V@mail", "notify: the URL of receiver email"},
	}
	for _, f := range files {
		write(f.name, f.content)
	}
	first := secret.New()
	write("cluster.secret", first)

	text := `secret-file: cluster.secret
notify:
- {name: ops, webhook: "@url", header-file: headers, template: "@template", secret: "@key"}
- {email: "@smtp", from: a@example.com, to: b@example.com}
- {slack: "http://hook/one", label: "wiki=http://wiki/one"}
`
	r := startWithFile(t, text)
	for _, f := range files {
		write(f.name, strings.Replace(f.content, "V", "W", 1))
		clitest.CheckLines(t, r.mustReload(text).Changed, f.want)
		clitest.CheckLines(t, r.mustReload(text).Changed)
	}

	// The log hides these values, so their text seems the same.
	text = strings.Replace(text, "hook/one", "hook/two", 1)
	clitest.CheckLines(t, r.mustReload(text).Changed, "notify: the URL of receiver slack")
	text = strings.Replace(text, "wiki/one", "wiki/two", 1)
	clitest.CheckLines(t, r.mustReload(text).Changed, "notify: an option of receiver slack")

	clitest.CheckLines(t, r.mustReload(text).NeedsRestart)
	write("cluster.secret", secret.New())
	for range 2 {
		clitest.CheckLines(t, r.mustReload(text).NeedsRestart, "secret-file")
	}
	write("cluster.secret", first)
	clitest.CheckLines(t, r.mustReload(text).NeedsRestart)
}

// writeKeyPair writes a new certificate to NAME.crt and its key to NAME.key.
func writeKeyPair(t *testing.T, name string) {
	t.Helper()
	public, private, err := ed25519.GenerateKey(nil)
	if err != nil {
		t.Fatal(err)
	}
	key, err := x509.MarshalPKCS8PrivateKey(private)
	if err != nil {
		t.Fatal(err)
	}
	template := &x509.Certificate{DNSNames: []string{"n1"}, NotAfter: time.Now().AddDate(1, 0, 0)}
	certificate, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		t.Fatal(err)
	}

	for extension, block := range map[string]*pem.Block{".crt": {Type: "CERTIFICATE", Bytes: certificate}, ".key": {Type: "PRIVATE KEY", Bytes: key}} {
		if err := os.WriteFile(name+extension, pem.EncodeToMemory(block), 0o600); err != nil {
			t.Fatal(err)
		}
	}
}

func TestReloadNamesAChangedCertificate(t *testing.T) {
	t.Chdir(t.TempDir())
	const text = "tls-cert: first.crt\ntls-key: first.key\n"
	writeKeyPair(t, "first")
	r := startWithFile(t, text)
	clitest.CheckLines(t, r.mustReload(text).Changed)

	writeKeyPair(t, "first")
	got := r.mustReload(text)
	clitest.CheckLines(t, got.Changed, "tls-cert: the file", "tls-key: the file")
	clitest.CheckLines(t, got.NeedsRestart)

	// The node keeps the first pair, so neither other paths nor the return from them change anything.
	writeKeyPair(t, "second")
	got = r.mustReload(strings.ReplaceAll(text, "first", "second"))
	clitest.CheckLines(t, got.Changed)
	clitest.CheckLines(t, got.NeedsRestart, "tls-cert", "tls-key")
	clitest.CheckLines(t, r.mustReload(text).Changed)
}
