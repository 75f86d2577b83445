package secret

import (
	"bytes"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/internal/tools/testenv"
)

const day = 24 * time.Hour

// arrivedConn is a connection that came to a local address.
type arrivedConn struct {
	net.Conn
	local string
}

func (c arrivedConn) LocalAddr() net.Addr { return &net.TCPAddr{IP: net.ParseIP(c.local), Port: 7700} }

func askFor(t *testing.T, config *tls.Config, name string) *tls.Certificate {
	t.Helper()
	certificate, err := config.GetCertificate(&tls.ClientHelloInfo{ServerName: name, Conn: arrivedConn{local: "192.0.2.7"}})
	if err != nil {
		t.Fatal(err)
	}
	return certificate
}

func TestHTTPCertificatesNameWhatClientsType(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		keys := mustParse(t, golden)
		config := keys.HTTPConfig([]string{"N1.Example.:7700", "[2001:db8::1]", "fe80::1%eth0", "*", "", "bü.example"})
		for range 3 {
			leaf := askFor(t, config, "My_Node").Leaf
			for _, host := range []string{"localhost", "127.0.0.1", "::1", "n1.example", "2001:db8::1", "fe80::1", "my_node", "192.0.2.7"} {
				if _, err := leaf.Verify(x509.VerifyOptions{Roots: keys.roots, DNSName: host}); err != nil {
					t.Error(err)
				}
			}
			if left := time.Until(leaf.NotAfter); left != 30*day {
				t.Errorf("valid for %v", left)
			}
			time.Sleep(40 * day)
		}
		for _, name := range []string{"*.example", "a b", "a\x00.example", "a..b", strings.Repeat("a", 64), strings.Repeat("a.", 200)} {
			if got := askFor(t, config, name); got != askFor(t, config, "") {
				t.Errorf("signed %q", got.Leaf.DNSNames)
			}
		}
	})
}

func TestAskedNamesDoNotEvictConfiguredOnes(t *testing.T) {
	signer := newHTTPSigner(mustParse(t, golden), []string{"n1"})
	config := httpsConfig(signer.certificateFor)
	before := askFor(t, config, "n1")
	for i := range maxCached + 10 {
		name := fmt.Sprint("host", i)
		if first := askFor(t, config, name); first.Leaf.VerifyHostname(name) != nil || first != askFor(t, config, name) {
			t.Fatalf("%s was not signed exactly once", name)
		}
	}
	if n := len(signer.asked.entries); n > maxCached {
		t.Errorf("%d certificates are kept", n)
	}
	if askFor(t, config, "n1") != before {
		t.Error("the configured name was signed again")
	}
}

func TestPeerCertificatesFollowTheClock(t *testing.T) {
	keys := mustParse(t, golden)
	peers, name, now := keys.NewPeers(), PeerName{Node: "n 1&cluster=ü", Incarnation: "0a"}, time.Now()
	for _, step := range []time.Duration{0, 23 * time.Hour, 40 * day, -400 * day, -12 * time.Hour} {
		now = now.Add(step)
		certificate, err := peers.Certificate(name, now)
		if err != nil {
			t.Fatal(err)
		}
		for skew, want := range map[time.Duration]error{-23 * time.Hour: nil, 28 * day: nil, -2 * day: ErrClock, 31 * day: ErrClock} {
			got, err := peers.Verify([]*x509.Certificate{certificate.Leaf}, now.Add(skew))
			if !errors.Is(err, want) || err == nil && got != name {
				t.Errorf("step %v, skew %v: %v, %v", step, skew, got, err)
			}
		}
	}
}

func TestOnlyPeerCertificatesAreValidAsAPeers(t *testing.T) {
	keys := mustParse(t, golden)
	config := keys.HTTPConfig([]string{"rollcall://peer?node=n1"})
	for i, chain := range [][]*x509.Certificate{nil, keys.cas, {askFor(t, config, "peer").Leaf}} {
		if _, err := keys.NewPeers().Verify(chain, time.Now()); !errors.Is(err, ErrNotPeer) {
			t.Errorf("chain %d: got %v", i, err)
		}
	}
}

func TestClientsOfEverySecretAcceptTheChain(t *testing.T) {
	secrets := []string{New(), New(), New()}
	keys := mustParse(t, secrets...)
	listener, err := tls.Listen("tcp", "127.0.0.1:0", keys.HTTPConfig(nil))
	if err != nil {
		t.Fatal(err)
	}
	server := &http.Server{Handler: http.NotFoundHandler(), ErrorLog: slog.NewLogLogger(slog.DiscardHandler, 0)}
	go func() { _ = server.Serve(listener) }()
	defer server.Close()
	clients := map[*Keys]bool{keys: true, mustParse(t, New()): false}
	for _, s := range secrets {
		clients[mustParse(t, s)] = true
	}
	for client, trusts := range clients {
		conn, err := tls.Dial("tcp", listener.Addr().String(), &tls.Config{RootCAs: client.roots})
		if err == nil {
			conn.Close()
		}
		if (err == nil) != trusts {
			t.Errorf("Go with %v against %v: %v", client, keys, err)
		}
	}
	t.Run("curl", func(t *testing.T) {
		testenv.NeedPrograms(t, "curl")
		path := filepath.Join(t.TempDir(), "ca.pem")
		for client, trusts := range clients {
			writeFile(t, path, client.CAPEM())
			out, err := exec.Command("curl", "-q", "-sS", "--noproxy", "127.0.0.1", "--cacert", path, "https://"+listener.Addr().String()).CombinedOutput()
			if (err == nil) != trusts {
				t.Errorf("%v against %v: %v, %s", client, keys, err, out)
			}
		}
	})
}

// pemPair returns the files of a certificate for name.
func pemPair(t *testing.T, name string) (certificate, key []byte) {
	t.Helper()
	pair := askFor(t, mustParse(t, golden).HTTPConfig(nil), name)
	der, err := x509.MarshalPKCS8PrivateKey(pair.PrivateKey)
	if err != nil {
		t.Fatal(err)
	}
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: pair.Leaf.Raw}), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der})
}

func TestOwnCertificateIsReloaded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		certFile, keyFile := filepath.Join(t.TempDir(), "cert"), filepath.Join(t.TempDir(), "key")
		certificate, key := pemPair(t, "old")
		writeFile(t, certFile, append([]byte("\ufeff"), certificate...))
		writeFile(t, keyFile, key)
		for _, wrong := range []string{certFile, keyFile + ".missing", string(key)} {
			if _, err := OwnCertificate(certFile, wrong, nil, nil); err == nil || !strings.Contains(err.Error(), "--tls-key") || strings.Contains(err.Error(), string(key)) {
				t.Errorf("got %v", err)
			}
		}
		var log bytes.Buffer
		config, err := OwnCertificate(certFile, keyFile, slog.New(slog.NewTextHandler(&log, nil)), nil)
		if err != nil {
			t.Fatal(err)
		}
		expect := func(name, line string, times int) {
			t.Helper()
			for range 3 {
				time.Sleep(reloadEvery)
				if err := askFor(t, config, "").Leaf.VerifyHostname(name); err != nil {
					t.Error(err)
				}
			}
			if strings.Count(log.String(), line) != times {
				t.Errorf("want %q %d times in\n%s", line, times, &log)
			}
		}
		certificate, key = pemPair(t, "new")
		writeFile(t, certFile, certificate)
		expect("old", "cannot reload", 1)
		writeFile(t, keyFile, key)
		expect("new", "loaded the TLS certificate", 2)
		time.Sleep(31 * day)
		expect("new", "has expired", 1)
	})
}
