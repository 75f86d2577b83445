package config

import (
	"crypto/tls"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/gossip"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/internal/secret"
)

// Credentials holds what a node has read from the files that Security names.
type Credentials struct {
	Keys  *secret.Keys // nil without a secret
	Mode  secret.Mode
	https *tls.Config // nil if the HTTP port speaks only plain text
	Own   *tls.Config // of TLSCert; nil without one
}

// LoadCredentials reads the secret and the certificate of a valid configuration.
func (c *Config) LoadCredentials(tasks *failing.Tasks) (cr Credentials, err error) {
	s := &c.Security
	if cr.Mode, err = secret.ParseMode(s.SecretMode); err != nil {
		return cr, err
	}
	if s.SecretFile != "" {
		if secret.IsSharedMount(s.SecretFile) {
			c.Logger.Warn("every user who sees this mount can read the secret; outside a container, give the file mode 0400 or 0440", "secret-file", s.SecretFile)
		}
		if cr.Keys, err = secret.Load(s.SecretFile); err != nil {
			return cr, err
		}
		cr.https = cr.Keys.HTTPConfig(c.HostNames())
	}
	if s.TLSCert != "" {
		if cr.Own, err = secret.OwnCertificate(s.TLSCert, s.TLSKey, c.Logger.With("part", "api"), tasks); err == nil {
			cr.https = secret.WithFallback(cr.Own, cr.https, c.AllowedHosts)
		}
	}
	return cr, err
}

// GossipEncryption returns how gossip is encrypted.
func (cr *Credentials) GossipEncryption() gossip.Encryption {
	return gossip.Encryption{Keys: cr.Keys.GossipKeys, AcceptPlain: cr.Mode.AcceptsPlain(), SendPlain: cr.Mode.SendsPlain()}
}

// ListenerConfig returns how the HTTP ports are encrypted.
func (cr *Credentials) ListenerConfig() api.ListenerConfig {
	return api.ListenerConfig{TLS: cr.https, AllowPlain: cr.Mode.AcceptsPlain()}
}
