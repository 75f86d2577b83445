package node

import (
	"testing"

	"github.com/rollcall/rollcall/registry"
)

func TestLeaderSetsTheLimitOfOwnerMail(t *testing.T) {
	for setting, want := range map[int64]uint64{0: registry.DefaultOwnerMail, 1 << 20: 1 << 20, -1: registry.NoOwnerMailLimit} {
		runInBubble(t, func(c *cluster) {
			r := c.startSingleNode(Config{Owners: OwnerLimits{MailBytes: setting}})
			if got := readReplica(r.Node, func(r *registry.Replica) uint64 { return r.OwnerMailLimit() }); got != want {
				c.t.Errorf("owner-mail-bytes %d: the limit is %d, want %d", setting, got, want)
			}
		})
	}
}
