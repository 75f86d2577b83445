package node

import (
	"encoding/json"
	"errors"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/node/audit"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/internal/node/recovery"
	"github.com/rollcall/rollcall/internal/secret"
)

func TestQuotasHoldOnEveryNodeAndAfterAFailover(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		for i := 1; i <= 3; i++ {
			c.startNodeAt(testNodeID(i), testHost(i), config.Config{BootstrapExpect: 3, Quotas: config.Quotas{Leases: 1, MailBytes: 200, Namespaces: 1}})
		}
		c.awaitReady()
		g := c.grantLease(c.anyFollower(), "web-1", time.Hour)
		c.sendMessage(c.anyFollower(), "web-1")
		c.killNode(c.awaitLeader())
		c.awaitLeader()
		c.awaitReady()
		for _, r := range c.nodes {
			c.mustRequest(r, "PUT", "/v1/leases/web-2", nil, 429)
			c.mustRequest(r, "POST", "/v1/mailboxes/web-2/messages", wire.NewMessage{Body: json.RawMessage("1")}, 429)
		}
		c.renewLease(c.anyFollower(), "web-1", g.Epoch, 1)
		c.mustRequest(c.anyFollower(), "PUT", "/v1/leases/web-2?ns=other", nil, 201)
		c.mustRequest(c.anyFollower(), "PUT", "/v1/leases/web-2?ns=third", nil, 429)
	})
}

func TestTheAuditLogGoesOnAfterItsFileWasRenamed(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		path := filepath.Join(c.dataDir("n1"), "audit.log") // the node has yet to create the directory
		r := c.startNodeAt("n1", testHost(1), config.Config{BootstrapExpect: 1, Security: config.Security{AuditLog: path}})
		c.awaitReady()
		for _, id := range []string{"web-1", "web-2"} {
			c.grantLease(r, id, time.Hour)
			c.mustRequest(r, "DELETE", "/v1/leases/"+id+"?evict=true", nil, 200)
			record, err := os.ReadFile(path)
			if err := errors.Join(err, os.Rename(path, path+".1")); err != nil {
				c.t.Fatal(err)
			}
			if !json.Valid(record) || !strings.Contains(string(record), id) {
				c.t.Errorf("want one record of %s, got %s", id, record)
			}
		}
	})
}

func TestRecoveryDoesNotTakeSecuredVotersForDead(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		path := filepath.Join(c.dir, "cluster.secret")
		if err := os.WriteFile(path, []byte(secret.New()), 0o600); err != nil {
			c.t.Fatal(err)
		}
		for i := 1; i <= 3; i++ {
			c.startNodeAt(testNodeID(i), testHost(i), config.Config{BootstrapExpect: 3, Security: config.Security{SecretFile: path}})
		}
		c.awaitReady()
		stopped := c.anyFollower()
		sleep(time.Second)
		c.killNode(stopped)
		if _, err := c.openRecovery(stopped.name); !errors.Is(err, recovery.ErrNotRecovered) || !strings.Contains(err.Error(), "these voters respond") {
			c.t.Errorf("recovery beside a living majority: %v", err)
		}
	})
}

func TestAuditLogNeedsItsDirectoryAndKeepsGroups(t *testing.T) {
	cfg := audit.Config{Path: filepath.Join(t.TempDir(), "logs", "audit.log"), Node: "n1", Logger: slog.New(slog.DiscardHandler)}
	if _, err := audit.Open(cfg); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("without a directory: %v", err)
	}
	cfg.Path = filepath.Join(t.TempDir(), "audit.log")
	log, err := audit.Open(cfg)
	if err != nil {
		t.Fatal(err)
	}
	log.Logger().WithGroup("lease").Info("audit", "id", "web-1")
	log.Flush()
	if record, err := os.ReadFile(cfg.Path); err != nil || !strings.Contains(string(record), `"node":"n1","lease":{"id":"web-1"}`) {
		t.Errorf("got %s, %v", record, err)
	}
}
