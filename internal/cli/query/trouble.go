package query

import (
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/render"
)

// describeTrouble says what the type of an event does not: that the lease failed, missed its
// ping, or has a critical check. It returns "" for other events.
func describeTrouble(e *wire.Event) string {
	if e.Lease != nil {
		return describeCheck(e.Lease.Check)
	}
	if e.Certificate != nil {
		return describeDeath(e.Certificate)
	}
	return ""
}

// afterTrouble puts the trouble of an event, if any, before other words about it.
func afterTrouble(e *wire.Event, words string) string {
	return joinNonEmpty("; ", []string{describeTrouble(e), words})
}

// describeDeath is describeTrouble for an end record.
func describeDeath(c *wire.Certificate) string {
	var death string
	switch {
	case c.Failed:
		death = withText("failed", c.Reason)
	case render.MissedPing(c):
		death = "missed its ping"
	}
	return joinNonEmpty("; ", []string{death, describeCheck(c.Check)})
}

func describeCheck(c *wire.Check) string {
	if c == nil {
		return ""
	}
	return withText("check "+c.Status, c.Output)
}

func withText(words, text string) string { return joinNonEmpty(": ", []string{words, text}) }
