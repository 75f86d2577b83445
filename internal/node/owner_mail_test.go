package node

import (
	"fmt"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/node/config"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/policy"
)

func TestLeaderSetsTheLimitOfOwnerMail(t *testing.T) {
	for _, tt := range []struct {
		setting, quota int64
		want           uint64
	}{
		{0, 0, policy.DefaultOwnerMail},
		{0, 1 << 30, policy.DefaultOwnerMail},
		{0, 4 << 20, 1 << 20},
		{3 << 20, 4 << 20, 3 << 20},
		{-1, 4 << 20, mail.NoOwnerLimit},
	} {
		runInBubble(t, func(c *cluster) {
			r := c.startSingleNode(config.Config{Owners: config.OwnerLimits{MailBytes: tt.setting}, Quotas: config.Quotas{MailBytes: tt.quota}})
			if got := readReplica(r.Node, func(r *registry.Replica) uint64 { return r.Policy().OwnerMailLimit() }); got != tt.want {
				c.t.Errorf("owner-mail-bytes %d, namespace-mail-bytes %d: the limit is %d, want %d", tt.setting, tt.quota, got, tt.want)
			}
		})
	}
}

func TestOneOwnerCannotFillASmallMailQuota(t *testing.T) {
	runInBubble(t, func(c *cluster) {
		r := c.startSingleNode(config.Config{Quotas: config.Quotas{MailBytes: 200 << 10}})
		_, sign := c.addTicketSigner()
		send := func(from, to string) int {
			body := map[string]string{"body": strings.Repeat("x", 10<<10)}
			a, err := c.sendRequestTo(r.host, "POST", wire.PathOwners+"/"+to+"/messages", body, "Authorization", "Bearer "+sign(from))
			if err != nil {
				c.t.Fatal(err)
			}
			return a.status
		}
		var last int
		for i := range 30 { // more than the quota holds
			last = send("eve", fmt.Sprint("away-", i))
		}
		if other := send("bob", "ann"); last != 429 || other != 201 {
			c.t.Errorf("eve's last message got %d, and then bob's %d; want 429 and 201", last, other)
		}
	})
}
