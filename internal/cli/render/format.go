package render

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/words"
)

// Milliseconds formats a duration with two or three significant digits.
func Milliseconds(ms int64) string { return words.Milliseconds(ms) }

// Duration formats a duration without zeros at the end: 24h, not 24h0m0s.
func Duration(d time.Duration) string { return words.Duration(d) }

// Every printed time has its zone, because a time that is typed without one is local.
const timeLayout = "2006-01-02 15:04:05.000"

// Time formats a time with its zone, which is UTC.
func Time(t wire.Time) string { return t.Time().Format(timeLayout) + " UTC" }

// MillisecondCell formats a time for a column whose heading says UTC.
func MillisecondCell(t wire.Time) string { return t.Time().Format(timeLayout) + "Z" }

// SecondCell is MillisecondCell without the milliseconds.
func SecondCell(t wire.Time) string { return t.Time().Format(time.DateTime) + "Z" }

// Times returns "once", "2 times" and so on.
func Times(n uint64) string {
	if n == 1 {
		return "once"
	}
	return Count(n, "times")
}

// Count returns "1 message", "2 messages" and so on.
func Count(n uint64, noun string) string { return words.Count(n, noun) }

// Minute formats a time without its seconds, and the zero time as "".
func Minute(t wire.Time) string {
	if t == 0 {
		return ""
	}
	return t.Time().Format("2006-01-02 15:04 UTC")
}

// Meta formats the metadata of a lease as KEY=VALUE, sorted by key.
func Meta(meta map[string]string) string {
	pairs := make([]string, 0, len(meta))
	for _, key := range slices.Sorted(maps.Keys(meta)) {
		pairs = append(pairs, key+"="+meta[key])
	}
	return strings.Join(pairs, " ")
}

var causeTexts = map[string]string{
	"expired":  "it fell silent and expired",
	"left":     "it left by itself",
	"evicted":  "an operator evicted it",
	"replaced": "a newer registration of the same id replaced it",
}

// Cause says why a lease ended. A cause that this version does not know, from a
// newer node, is returned as it is.
func Cause(c *wire.Certificate) string {
	switch {
	case c.Failed && c.Reason != "":
		return "it failed: " + Printable(strings.TrimSuffix(c.Reason, "."))
	case c.Failed:
		return "it failed, and gave no reason"
	case c.Cause == "expired" && c.Check != nil && !c.WithParent:
		return "it expired while its check was critical"
	case MissedPing(c):
		return "it missed its ping"
	}
	return cmp.Or(causeTexts[c.Cause], c.Cause)
}

// MissedPing reports whether a lease ended because no ping came in time.
func MissedPing(c *wire.Certificate) bool { return c.Pinged && c.Cause == "expired" }

// Role returns the role of a token, and says if it may also take backups.
func Role(t *wire.Token) string {
	if t.Backup {
		return t.Role + "+backup"
	}
	return t.Role
}

// Size formats a number of bytes in KiB or MiB.
func Size(n int64) string {
	if n < 1<<20 {
		return fmt.Sprintf("%.1f KiB", float64(n)/(1<<10))
	}
	return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20))
}

// Schedule says when a job must run, or returns "".
func Schedule(t wire.Timing) string {
	switch {
	case t.Schedule != "":
		return t.Schedule + " (" + cmp.Or(t.TZ, "UTC unless pings name a zone") + ")" // only an expectation can lack one
	case t.TTLMS > 0:
		return "within " + Duration(time.Duration(t.TTLMS)*time.Millisecond)
	}
	return ""
}
