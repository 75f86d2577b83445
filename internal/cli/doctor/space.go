package doctor

import (
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
)

// checkShortages reports the shortages of the cluster, and the nearly full disks that no shortage names. Those are
// the disks of nodes without a vote.
func checkShortages(c *wire.Cluster) (out []finding) {
	for _, s := range c.Shortages {
		f := finding{verdictFail, s.Resource, s.Problem(), s.Cure()}
		if s.Refuses == "" {
			f.Verdict = verdictWarn
		}
		if s.Resource == wire.ResourceMailBytes {
			f.Check = "mail"
		}
		out = append(out, f)
	}

	var full []string
	for _, n := range c.Nodes {
		if n.DiskFull && !slices.ContainsFunc(c.Shortages, func(s wire.Shortage) bool { return s.IsDiskOf(n.ID) }) {
			full = append(full, n.ID)
		}
	}
	if len(full) > 0 {
		out = append(out, finding{verdictWarn, "disk", "the disk is nearly full on " + strings.Join(full, ", "), "free some space there"})
	}
	return out
}
