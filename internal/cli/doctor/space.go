package doctor

import (
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/advice"
)

// checkShortages reports the shortages of the cluster, and the nearly full disks that no shortage names.
func checkShortages(c *wire.Cluster) (out []finding) {
	for _, s := range c.Shortages {
		f := finding{verdictFail, s.Resource, advice.ShortageProblem(s), advice.ShortageCure(s)}
		if s.Refuses == "" {
			f.Verdict = verdictWarn
		}
		if s.Resource == wire.ResourceMailBytes {
			f.Check = "mail"
		}
		out = append(out, f)
	}

	if full := advice.OtherFullDisks(c); len(full) > 0 {
		out = append(out, finding{verdictWarn, "disk", "the disk is nearly full on " + strings.Join(full, ", "), "free some space there"})
	}
	return out
}
