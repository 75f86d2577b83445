package doctor

import (
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/words"
)

// checkHistory says how far back the history goes. A history that fits itself to a small node is no fault.
func checkHistory(history []wire.Reach) []finding {
	var ages, shortened []string
	for _, r := range history {
		kind := strings.ReplaceAll(r.Kind, "_", " ")
		if r.AgeMS > 0 {
			ages = append(ages, kind+" "+words.Milliseconds(r.AgeMS))
		}
		if r.ByBudget {
			shortened = append(shortened, kind)
		}
	}
	if len(ages) == 0 {
		return nil
	}

	f := finding{Verdict: verdictOK, Check: "history", Found: "it reaches back: " + strings.Join(ages, ", ")}
	if len(shortened) > 0 {
		f.Found += "; the disk or memory of a voter, and no setting, limits the " + strings.Join(shortened, ", ")
		f.Do = "to keep more, give the smallest voter more disk space or memory"
	}
	return []finding{f}
}
