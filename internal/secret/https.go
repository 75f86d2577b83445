package secret

import (
	"cmp"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/internal/lib/loglimit"
	"github.com/rollcall/rollcall/internal/lib/textfile"
)

const (
	// maxCached is how many certificates a certificateCache keeps.
	maxCached = 256
	// reloadEvery is how often the files of a user's own certificate are read at most.
	reloadEvery = time.Second
)

func httpsConfig(get func(*tls.ClientHelloInfo) (*tls.Certificate, error)) *tls.Config {
	return &tls.Config{MinVersion: tls.VersionTLS12, NextProtos: []string{"h2", "http/1.1"}, GetCertificate: get}
}

// HTTPConfig returns the TLS configuration of the HTTP port. Each certificate names
// localhost, the loopback addresses, names, the name that the client asks for, and the
// address that it came to. An entry of names may have a scheme and a port; one that is
// neither a host name nor an address is ignored.
func (k *Keys) HTTPConfig(names []string) *tls.Config {
	return httpsConfig(newHTTPSigner(k, names).certificateFor)
}

// httpSigner signs the certificates of the HTTP port as they are needed.
type httpSigner struct {
	keys  *Keys
	hosts []string // in every certificate
	// Anybody can ask for any name. Such names have a cache of their own, so that they
	// neither evict nor delay the certificates for configured names and for addresses.
	configured, asked certificateCache
}

func newHTTPSigner(k *Keys, names []string) *httpSigner {
	s := &httpSigner{keys: k, hosts: []string{"localhost", "127.0.0.1", "::1"}}
	for _, name := range names {
		if host := s.extraHost(name); host != "" {
			s.hosts = append(s.hosts, host)
		}
	}
	return s
}

// extraHosts are the names of a certificate beyond the configured ones. Each may be empty.
type extraHosts struct{ asked, local string }

func (s *httpSigner) certificateFor(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
	extra := extraHosts{asked: s.extraHost(hello.ServerName)}
	if hello.Conn != nil {
		extra.local = s.extraHost(hello.Conn.LocalAddr().String())
	}
	if extra.asked == "" {
		return s.configured.getOrSign(extra, s.signHosts)
	}
	return s.asked.getOrSign(extra, s.signHosts)
}

// extraHost returns the host of text, or "" if it is invalid or in every certificate.
func (s *httpSigner) extraHost(text string) string {
	if host := normalizeHost(text); !slices.Contains(s.hosts, host) {
		return host
	}
	return ""
}

func (s *httpSigner) signHosts(extra extraHosts) (*tls.Certificate, error) {
	template := &x509.Certificate{
		Subject:     pkix.Name{CommonName: "rollcall node"},
		ExtKeyUsage: []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth},
	}
	for _, host := range slices.Concat(s.hosts, []string{extra.asked, extra.local}) {
		if ip := net.ParseIP(host); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else if host != "" {
			template.DNSNames = append(template.DNSNames, host)
		}
	}
	certificate, err := s.keys.signLeaf(template, time.Now())
	if err != nil {
		return nil, err
	}
	certificate.Certificate = append(certificate.Certificate, s.keys.chain...)
	return certificate, nil
}

// normalizeHost returns the address or DNS name of host[:port] or a URL as a certificate has it,
// or "" for anything else, such as a wildcard. Names of containers may have underscores.
func normalizeHost(text string) string {
	if text = strings.TrimSpace(text); strings.Contains(text, "/") {
		u, err := url.Parse(text)
		if err != nil || u.Scheme != "http" && u.Scheme != "https" {
			return ""
		}
		text = u.Host
	}
	if host, _, err := net.SplitHostPort(text); err == nil {
		text = host
	}
	if ip, err := netip.ParseAddr(strings.Trim(text, "[]")); err == nil {
		return ip.Unmap().WithZone("").String()
	}
	if text = strings.TrimSuffix(text, "."); len(text) > 253 {
		return ""
	}
	text = strings.ToLower(text)
	for label := range strings.SplitSeq(text, ".") {
		if label == "" || len(label) > 63 || strings.Trim(label, "abcdefghijklmnopqrstuvwxyz0123456789-_") != "" {
			return ""
		}
	}
	return strings.Clone(text) // the cache must not keep the rest of a long text
}

// certificateCache keeps up to maxCached certificates. It signs one at a time, so a flood
// of new names takes at most one core. A rate limit would let that flood lock out the
// names of real clients.
type certificateCache struct {
	signing sync.Mutex // held while a certificate is signed; taken before mu

	mu      sync.Mutex // guards entries
	entries map[extraHosts]*tls.Certificate
}

func (c *certificateCache) getOrSign(extra extraHosts, sign func(extraHosts) (*tls.Certificate, error)) (*tls.Certificate, error) {
	if certificate, ok := c.findFresh(extra); ok {
		return certificate, nil
	}
	c.signing.Lock()
	defer c.signing.Unlock()
	if certificate, ok := c.findFresh(extra); ok {
		return certificate, nil
	}
	certificate, err := sign(extra)
	if err != nil {
		return nil, err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.entries == nil || len(c.entries) >= maxCached {
		c.entries = make(map[extraHosts]*tls.Certificate)
	}
	c.entries[extra] = certificate
	return certificate, nil
}

func (c *certificateCache) findFresh(extra extraHosts) (*tls.Certificate, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	certificate := c.entries[extra]
	return certificate, isFresh(certificate, time.Now())
}

// OwnCertificate returns the TLS configuration of an HTTP port with the user's own
// certificate. Handshakes read the files again, at most once a second. While the files
// are unusable, as when only one of them has been replaced, the last good pair is served.
// log and tasks may be nil.
func OwnCertificate(certFile, keyFile string, log *slog.Logger, tasks *failing.Tasks) (*tls.Config, error) {
	if strings.Contains(certFile+keyFile, "-----BEGIN") {
		return nil, errors.New("--tls-cert and --tls-key take the names of files, not their content")
	}
	log = cmp.Or(log, slog.New(slog.DiscardHandler))
	o := &ownCertificate{certFile: certFile, keyFile: keyFile, log: log, tasks: tasks, warn: loglimit.New(time.Minute, 2)}
	if err := o.loadFiles(); err != nil {
		return nil, err
	}
	o.warnIfInvalid()
	return httpsConfig(o.certificateFor), nil
}

// Expiry returns when the current certificate of own, a result of OwnCertificate, expires.
func Expiry(own *tls.Config) time.Time {
	certificate, _ := own.GetCertificate(nil) // never fails
	return certificate.Leaf.NotAfter
}

// ChainExpiry is Expiry for the whole chain: it returns the earliest expiry of its certificates.
func ChainExpiry(own *tls.Config) time.Time {
	chain, _ := own.GetCertificate(nil) // never fails
	earliest := chain.Leaf.NotAfter
	for _, der := range chain.Certificate[1:] {
		if c, err := x509.ParseCertificate(der); err == nil && c.NotAfter.Before(earliest) {
			earliest = c.NotAfter
		}
	}
	return earliest
}

// WithFallback returns a configuration that serves own, a result of OwnCertificate, where
// its certificate matches, and derived elsewhere. derived may be nil.
//
// A client that dials an IP address sends no name, and behind NAT the local address is not
// the one that it dialed. So a certificate that names any address is presumed to match,
// unless the connection arrives on loopback or on an address in direct.
func WithFallback(own, derived *tls.Config, direct []string) *tls.Config {
	if derived == nil {
		return own
	}
	return httpsConfig(func(hello *tls.ClientHelloInfo) (*tls.Certificate, error) {
		certificate, err := own.GetCertificate(hello)
		if err != nil || matchesHello(certificate.Leaf, hello, direct) {
			return certificate, err
		}
		return derived.GetCertificate(hello)
	})
}

func matchesHello(leaf *x509.Certificate, hello *tls.ClientHelloInfo, direct []string) bool {
	if len(leaf.DNSNames)+len(leaf.IPAddresses) == 0 { // curl and nginx accept the common name then
		name := leaf.Subject.CommonName
		leaf = &x509.Certificate{DNSNames: []string{name}}
		if ip := net.ParseIP(name); ip != nil {
			leaf.IPAddresses = []net.IP{ip}
		}
	}
	if hello.ServerName != "" {
		return leaf.VerifyHostname(hello.ServerName) == nil
	}
	local := normalizeHost(hello.Conn.LocalAddr().String())
	if net.ParseIP(local).IsLoopback() || slices.ContainsFunc(direct, func(host string) bool { return normalizeHost(host) == local }) {
		return leaf.VerifyHostname(local) == nil
	}
	return len(leaf.IPAddresses) > 0
}

// ownCertificate serves the certificate in a pair of files.
type ownCertificate struct {
	certFile, keyFile string
	log               *slog.Logger
	tasks             *failing.Tasks
	warn              *loglimit.Limiter
	current           atomic.Pointer[tls.Certificate]

	loading sync.Mutex // guards the fields below; no handshake waits for it
	readAt  time.Time
	sum     [sha256.Size]byte // of the files of current; copying may keep a file's time and size
}

func (o *ownCertificate) certificateFor(*tls.ClientHelloInfo) (*tls.Certificate, error) {
	if o.loading.TryLock() {
		defer o.loading.Unlock()
		if time.Since(o.readAt) >= reloadEvery {
			o.reloadFiles()
		}
	}
	return o.current.Load(), nil
}

var taskReload = failing.Task{
	Name: "tls_reload", Problem: "cannot reload its TLS certificate, so it serves the previous one and would not start again",
	Cure: "make --tls-cert and --tls-key a matching pair that the node can read",
}

func (o *ownCertificate) reloadFiles() {
	if err := o.tasks.Track(taskReload, o.loadFiles()); err != nil {
		if _, ok := o.warn.Allow("load"); ok {
			o.log.Warn("cannot reload the TLS certificate; the previous one stays in use", "error", err)
		}
	}
	o.warnIfInvalid()
}

func (o *ownCertificate) loadFiles() error {
	o.readAt = time.Now()
	certPEM, err := textfile.Read(o.certFile, textfile.MaxSize)
	if err != nil {
		return fmt.Errorf("read --tls-cert: %w", err)
	}
	keyPEM, err := textfile.Read(o.keyFile, textfile.MaxSize)
	if err != nil {
		return fmt.Errorf("read --tls-key: %w", err)
	}
	sum := sha256.Sum256(slices.Concat(certPEM, keyPEM))
	if sum == o.sum {
		return nil
	}
	pair, err := tls.X509KeyPair(certPEM, keyPEM)
	if err == nil {
		pair.Leaf, err = x509.ParseCertificate(pair.Certificate[0])
	}
	if err != nil {
		return fmt.Errorf("--tls-cert %s and --tls-key %s: %w; give a certificate and its key in PEM, without a password", o.certFile, o.keyFile, err)
	}
	o.sum = sum
	o.current.Store(&pair)
	o.log.Info("loaded the TLS certificate", "file", o.certFile, "valid_until", pair.Leaf.NotAfter)
	return nil
}

// warnIfInvalid logs that clients will refuse the certificate. The node runs anyway, since
// the cluster needs its vote.
func (o *ownCertificate) warnIfInvalid() {
	leaf, now := o.current.Load().Leaf, time.Now()
	if !now.Before(leaf.NotBefore) && !now.After(leaf.NotAfter) {
		return
	}
	if _, ok := o.warn.Allow("validity"); ok {
		o.log.Warn("the TLS certificate has expired or is not valid yet; replace the file, or set this machine's clock",
			"file", o.certFile, "valid_from", leaf.NotBefore, "valid_until", leaf.NotAfter)
	}
}
