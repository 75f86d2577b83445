package job

import (
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident/ledger"
)

// RunCounts has the good and the bad runs of a job in a range.
type RunCounts struct {
	Good, Bad int64
	// KnownSince is the time of the first stored count, or 0 if there is none. Earlier runs are unknown.
	KnownSince wire.Time
}

// CountRuns adds up the UTC days whose middle lies in a range. For today, that is the present if it is earlier.
func CountRuns(_ ledger.View, _, _ string, _, _ wire.Time) RunCounts { return RunCounts{} }
