package node

import (
	"fmt"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/internal/secret"
	"github.com/rollcall/rollcall/registry"
)

// accessConfig returns which clients the API admits, and where it records what they did.
func (n *Node) accessConfig() api.AccessConfig {
	access := api.AccessConfig{Mode: api.AccessOpen}
	if keys := n.credentials.Keys; keys != nil {
		access = api.AccessConfig{Mode: api.AccessRequired, Pin: keys.Pin()}
		if n.credentials.Mode.AcceptsPlain() {
			access.Mode = api.AccessOptional
		}
		for _, token := range keys.AdminTokens() {
			access.FirstTokens = append(access.FirstTokens, token.Hash())
		}
		access.OldPins = keys.OldPins()
		n.log.Info("this node has a secret", "mode", n.credentials.Mode.String(), "ca", keys)
	}
	if own := n.credentials.Own; own != nil {
		access.CertificateExpiry = func() time.Time { return secret.Expiry(own) }
	}
	access.Audit = n.audit.logger
	return access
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
		if limit := n.cfg.OwnerMailLimit(); rules >= registry.SenderRules && r.OwnerMailLimit() != limit {
			commands = append(commands, &registry.LimitOwnerMail{Bytes: limit})
		}
	})
	return commands
}
