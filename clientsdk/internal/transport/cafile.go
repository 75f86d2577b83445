package transport

import (
	"bytes"
	"crypto/x509"
	"fmt"
	"log/slog"
	"os"
	"sync"

	"github.com/rollcall/rollcall/internal/lib/textfile"
)

// caFile holds the certificate authorities of Config.CACert, and follows changes of the file.
type caFile struct {
	path    string
	regular bool // a pipe can be read only once
	log     *slog.Logger

	mu       sync.Mutex // guards the fields below
	pem      []byte     // the content that pool was parsed from
	pool     *x509.CertPool
	unusable bool // the last reload failed, and that was logged
}

// openCAFile reads the file at path. It returns nil if path is "".
func openCAFile(path string, log *slog.Logger) (*caFile, error) {
	if path == "" {
		return nil, nil
	}
	info, err := os.Stat(path)
	f := &caFile{path: path, regular: err == nil && info.Mode().IsRegular(), log: log}
	return f, f.load()
}

// roots reads the file again and returns its authorities. While the file is missing or has no
// certificate, it returns the previous ones. For a nil f it returns nil, which stands for the
// system's authorities.
func (f *caFile) roots() *x509.CertPool {
	if f == nil {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.regular {
		err := f.load()
		if err != nil && !f.unusable {
			f.log.Warn("the CA file cannot be used, so the client keeps its previous certificates", "error", err)
		}
		f.unusable = err != nil
	}
	return f.pool
}

func (f *caFile) load() error {
	pem, err := textfile.Read(f.path, textfile.MaxSize)
	if err != nil {
		return fmt.Errorf("read CA certificates: %w", err)
	}
	if f.pool != nil && bytes.Equal(pem, f.pem) {
		return nil
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(pem) {
		return fmt.Errorf("read CA certificates: %s contains no certificate", f.path)
	}
	f.pem, f.pool = pem, pool
	return nil
}
