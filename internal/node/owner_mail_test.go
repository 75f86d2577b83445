package node

import (
	"testing"

	"github.com/rollcall/rollcall/registry"
)

func TestLeaderSetsTheLimitOfOwnerMail(t *testing.T) {
	for _, tt := range []struct {
		setting, quota int64
		want           uint64
	}{
		{0, 0, registry.DefaultOwnerMail},
		{0, 1 << 30, registry.DefaultOwnerMail},
		{0, 4 << 20, 1 << 20},
		{3 << 20, 4 << 20, 3 << 20},
		{-1, 4 << 20, registry.NoOwnerMailLimit},
	} {
		runInBubble(t, func(c *cluster) {
			r := c.startSingleNode(Config{Owners: OwnerLimits{MailBytes: tt.setting}, Quotas: Quotas{MailBytes: tt.quota}})
			if got := readReplica(r.Node, func(r *registry.Replica) uint64 { return r.OwnerMailLimit() }); got != tt.want {
				c.t.Errorf("owner-mail-bytes %d, namespace-mail-bytes %d: the limit is %d, want %d", tt.setting, tt.quota, got, tt.want)
			}
		})
	}
}
