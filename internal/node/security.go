package node

import (
	"crypto/tls"
	"fmt"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/gossip"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/internal/secret"
	"github.com/rollcall/rollcall/raftstore"
	"github.com/rollcall/rollcall/registry"
)

// ServesTLS tells whether the HTTP port speaks TLS.
func (s *Security) ServesTLS() bool { return s.SecretFile != "" || s.TLSCert != "" }

// Required tells whether all ports refuse plain text and callers without credentials.
func (s *Security) Required() bool {
	mode, err := secret.ParseMode(s.SecretMode)
	return s.SecretFile != "" && err == nil && !mode.AcceptsPlain()
}

// credentials holds what a node has read from the files that Security names.
type credentials struct {
	keys  *secret.Keys // nil without a secret
	mode  secret.Mode
	https *tls.Config // nil if the HTTP port speaks only plain text
	own   *tls.Config // of TLSCert; nil without one
}

// loadCredentials reads the secret and the certificate of a valid configuration.
func (c *Config) loadCredentials(tasks *failing.Tasks) (cr credentials, err error) {
	s := &c.Security
	if cr.mode, err = secret.ParseMode(s.SecretMode); err != nil {
		return cr, err
	}
	if s.SecretFile != "" {
		if secret.IsSharedMount(s.SecretFile) {
			c.Logger.Warn("every user who sees this mount can read the secret; outside a container, give the file mode 0400 or 0440", "secret-file", s.SecretFile)
		}
		if cr.keys, err = secret.Load(s.SecretFile); err != nil {
			return cr, err
		}
		cr.https = cr.keys.HTTPConfig(c.hostNames())
	}
	if s.TLSCert != "" {
		if cr.own, err = secret.OwnCertificate(s.TLSCert, s.TLSKey, c.Logger.With("part", "api"), tasks); err == nil {
			cr.https = secret.WithFallback(cr.own, cr.https, c.AllowedHosts)
		}
	}
	return cr, err
}

// hostNames returns the names by which clients may call this node.
func (c *Config) hostNames() []string {
	return append([]string{c.Advertise, c.NodeID}, c.AllowedHosts...)
}

func (cr *credentials) gossipEncryption() gossip.Encryption {
	return gossip.Encryption{Keys: cr.keys.GossipKeys, AcceptPlain: cr.mode.AcceptsPlain(), SendPlain: cr.mode.SendsPlain()}
}

func (cr *credentials) listenerConfig() api.ListenerConfig {
	return api.ListenerConfig{TLS: cr.https, AllowPlain: cr.mode.AcceptsPlain()}
}

// accessConfig returns which clients the API admits, and where it records what they did.
func (n *Node) accessConfig() api.AccessConfig {
	access := api.AccessConfig{Mode: api.AccessOpen}
	if keys := n.credentials.keys; keys != nil {
		access = api.AccessConfig{Mode: api.AccessRequired, Pin: keys.Pin()}
		if n.credentials.mode.AcceptsPlain() {
			access.Mode = api.AccessOptional
		}
		for _, token := range keys.AdminTokens() {
			access.FirstTokens = append(access.FirstTokens, token.Hash())
		}
		access.OldPins = keys.OldPins()
		n.log.Info("this node has a secret", "mode", n.credentials.mode.String(), "ca", keys)
	}
	if own := n.credentials.own; own != nil {
		access.CertificateExpiry = func() time.Time { return secret.Expiry(own) }
	}
	access.Audit = n.audit.logger
	return access
}

// checkSecretIsKept refuses to serve the data of a secured node without a secret.
func (c *Config) checkSecretIsKept() error {
	if c.Security.SecretFile != "" || c.Security.AllowNoSecret {
		return nil
	}
	// A directory that cannot be read cannot be opened either, and is reported then.
	secured, _ := raftstore.IsSecured(c.DataDir)
	return requiref(!secured, "the data in %s belongs to a secured cluster, but this node has no secret: name it with --secret-file, "+
		"or start once with --allow-no-secret to serve the data to everybody", c.DataDir)
}

// rememberSecured records in the data directory whether later starts need a secret.
func (n *Node) rememberSecured() error {
	s := &n.cfg.Security
	if s.AllowNoSecret {
		n.log.Warn("--allow-no-secret lets this node serve secured data to everybody: remove it before the next start")
	}
	if !s.Required() && (s.SecretFile != "" || !s.AllowNoSecret) {
		return nil
	}
	if err := n.dir.SetSecured(s.Required()); err != nil {
		return fmt.Errorf("record in the data directory whether it needs a secret: %w", err)
	}
	return nil
}

// nextQuotas returns the commands that put this leader's quotas in force, as far as they are
// not in force yet and the rules level has them.
func (n *Node) nextQuotas(rules uint32) (commands []registry.Command) {
	want := registry.Quotas{Leases: uint32(n.cfg.Quotas.Leases), MailBytes: uint64(n.cfg.Quotas.MailBytes)}
	n.View(func(r *registry.Replica, _ time.Duration) {
		if rules >= registry.TokenRules && r.Quotas() != want {
			commands = append(commands, &registry.SetQuotas{Quotas: want})
		}
		if limit := uint32(n.cfg.Quotas.Namespaces); rules >= registry.NamespaceRules && r.MaxNamespaces() != limit {
			commands = append(commands, &registry.LimitNamespaces{Max: limit})
		}
		if limit := n.cfg.ownerMailLimit(); rules >= registry.SenderRules && r.OwnerMailLimit() != limit {
			commands = append(commands, &registry.LimitOwnerMail{Bytes: limit})
		}
	})
	return commands
}

// ownerMailLimit returns the value for registry.LimitOwnerMail. By default one owner cannot fill the
// quota of a namespace.
func (c *Config) ownerMailLimit() uint64 {
	switch {
	case c.Owners.MailBytes != 0:
		return uint64(c.Owners.MailBytes) // -1 becomes registry.NoOwnerMailLimit
	case c.Quotas.MailBytes != 0:
		return min(registry.DefaultOwnerMail, (uint64(c.Quotas.MailBytes)+3)/4) // rounded up, since 0 means the default
	}
	return registry.DefaultOwnerMail
}
