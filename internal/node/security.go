package node

import (
	"fmt"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/internal/secret"
)

// accessConfig returns which clients the API admits, and where it records what they did.
func (n *Node) accessConfig() api.AccessConfig {
	access := api.AccessConfig{Mode: api.AccessOpen, LocalOnly: n.cfg.Security.LocalOnly(), RefuseTicketKeys: n.cfg.RefusesTicketKeys()}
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
	access.Audit = n.audit.Logger()
	return access
}

// rememberSecured records in the data directory whether later starts need a secret.
func (n *Node) rememberSecured() error {
	s := &n.cfg.Security
	if s.AllowNoSecret {
		n.log.Warn("--allow-no-secret lets this node serve secured data without tokens: remove it before the next start")
	}
	if !s.Required() && (s.SecretFile != "" || !s.AllowNoSecret) {
		return nil
	}
	if err := n.dir.SetSecured(s.Required()); err != nil {
		return fmt.Errorf("record in the data directory whether it needs a secret: %w", err)
	}
	return nil
}
