package node

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/secret"
)

func TestSecuredDataDirectoryNeedsItsSecret(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		file := filepath.Join(c.dir, "cluster.secret")
		if err := os.WriteFile(file, []byte(secret.New()), 0o600); err != nil {
			c.t.Fatal(err)
		}
		for _, step := range []struct {
			security    config.Security
			needsSecret bool // afterwards
		}{
			{config.Security{SecretFile: file, SecretMode: "prefer"}, false},
			{config.Security{SecretFile: file}, true},
			{config.Security{SecretFile: file, SecretMode: "permit"}, true},
			{config.Security{AllowNoSecret: true}, false},
		} {
			r := c.startNodeAt("n1", testHost(1), config.Config{BootstrapExpect: 1, Security: step.security})
			c.awaitReady()
			r.stopAndCheck(c.t)
			delete(c.nodes, r.name)
			plain := config.Config{NodeID: "n1", DataDir: r.cfg.DataDir}
			if err := config.Check(plain); (err != nil) != step.needsSecret {
				c.t.Fatalf("after %+v: %v", step.security, err)
			}
			if step.needsSecret {
				if _, err := Open(plain); !errors.Is(err, config.ErrInvalid) || !strings.Contains(err.Error(), "--allow-no-secret") {
					c.t.Fatalf("after %+v: %v", step.security, err)
				}
			}
		}
	})
}
