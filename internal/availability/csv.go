package availability

import (
	"encoding/csv"
	"fmt"
	"io"
	"strconv"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// TypeCSV is the media type of what WriteCSV writes.
const TypeCSV = "text/csv; charset=utf-8; header=present"

// columns are documented, so new ones go at the end.
var columns = []string{
	"ns", "kind", "name", "watched",
	"percent", "outages", "down_seconds", "longest_seconds",
	"silenced_seconds", "unknown_seconds", "excused_seconds", "observed_seconds",
	"good_runs", "bad_runs", "runs_known_since",
	"since", "until",
}

// WriteCSV writes a header, and a record for each thing. A figure that is not known is empty.
func WriteCSV(w io.Writer, report *wire.AvailabilityReport) error {
	out := csv.NewWriter(w)
	_ = out.Write(columns) // Error returns the first error

	since, until := timeCell(report.Since), timeCell(report.Until)
	var record []string
	for i := range report.Things {
		t := &report.Things[i]

		record = append(record[:0], textCell(t.NS), t.Kind, textCell(t.Name), strconv.FormatBool(t.Watched))
		record = append(record, outageCells(t)...)
		record = append(record, seconds(t.SilencedMS), seconds(t.UnknownMS), seconds(t.ExcusedMS), seconds(t.ObservedMS))
		record = append(record, runCells(t.Runs)...)
		record = append(record, since, until)
		_ = out.Write(record)
	}

	out.Flush()
	if err := out.Error(); err != nil {
		return fmt.Errorf("write CSV: %w", err)
	}
	return nil
}

func outageCells(t *wire.ThingAvailability) []string {
	if t.Percent == nil {
		return make([]string, 4)
	}
	return []string{number(*t.Percent), strconv.Itoa(t.Outages), seconds(t.DownMS), seconds(t.LongestMS)}
}

func runCells(runs *wire.RunCounts) []string {
	if runs == nil {
		return make([]string, 3)
	}
	return []string{strconv.Itoa(runs.Good), strconv.Itoa(runs.Bad), timeCell(runs.KnownSince)}
}

func number(n float64) string { return strconv.FormatFloat(n, 'f', -1, 64) }

func seconds(ms int64) string { return number(float64(ms) / 1000) }

func timeCell(t wire.Time) string {
	if t == 0 {
		return ""
	}
	return t.Time().Format(time.RFC3339)
}
