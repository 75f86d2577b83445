package access

import (
	"sync"
	"time"

	"golang.org/x/time/rate"
)

// A holder reports its checks and its weight as a matter of routine, and a node often cannot tell
// that the caller is the holder. So each caller has a budget of such records for each id. One
// caller's flood hides no record of another caller, or about another id.
const (
	reportLinesAtOnce = 10
	reportLineEvery   = time.Minute
	maxReporters      = 1 << 14 // forgetting a budget costs only extra records
)

// isReport reports whether the attributes of a record are those of a check's result or of changed fields,
// as catalog.TrafficChange names them. A drain that somebody asked for is no report.
func isReport(attrs []any) bool {
	has := make(map[any]bool)
	for i := 0; i < len(attrs); i += 2 {
		has[attrs[i]] = true
	}
	return has["check"] || has["changed"] && !has["state"]
}

type reporter struct{ ns, id, tokenID, address string }

// reportLogs bounds the records of reports.
type reportLogs struct {
	mu      sync.Mutex // guards budgets and their values
	budgets map[reporter]*reportBudget
}

type reportBudget struct {
	lines   *rate.Limiter
	omitted uint64 // reports since the last record
}

// allow reports whether a record may be written, and how many were omitted before it.
func (l *reportLogs) allow(who reporter) (omitted uint64, allowed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()

	b := l.budgets[who]
	if b == nil {
		if l.budgets == nil || len(l.budgets) >= maxReporters {
			l.budgets = make(map[reporter]*reportBudget)
		}
		b = &reportBudget{lines: rate.NewLimiter(rate.Every(reportLineEvery), reportLinesAtOnce)}
		l.budgets[who] = b
	}

	if !b.lines.Allow() {
		b.omitted++
		return 0, false
	}
	omitted, b.omitted = b.omitted, 0
	return omitted, true
}
