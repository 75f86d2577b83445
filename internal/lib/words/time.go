package words

import (
	"strings"
	"time"
)

// Time formats a time in its zone, as in "2027-01-05 02:30:00 +0100 CET" or "2027-01-05 01:30:00 UTC". It has the
// offset because an abbreviation can stand for several zones.
func Time(t time.Time) string {
	switch name, _ := t.Zone(); {
	case name == "UTC":
		return t.Format(time.DateTime + " MST")
	case name == "" || strings.ContainsAny(name, "+-"):
		return t.Format(time.DateTime + " -0700")
	}
	return t.Format(time.DateTime + " -0700 MST")
}
