package incident

import (
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
)

// This file has the findings about checks that warn.

// CheckFinding returns the finding about some checks of one instance or machine.
func CheckFinding(ids []string, text string) Finding {
	return Finding{Source: wire.SourceCheck, Text: text, Warning: true, Checks: strings.Join(ids, "\n")}
}

// CheckIDs returns the ids that CheckFinding has got.
func (f *Finding) CheckIDs() []string {
	return strings.FieldsFunc(f.Checks, func(r rune) bool { return r == '\n' })
}

// hasNewChecks reports whether a further check warns. Another output is no news.
func (f *Finding) hasNewChecks(earlier *Finding) bool {
	known := earlier.CheckIDs()
	return len(known) > 0 && slices.ContainsFunc(f.CheckIDs(), func(id string) bool { return !slices.Contains(known, id) })
}

// CheckTitle names the checks of a lease, as in "check of web@db1" or "check of machine db1".
func CheckTitle(id string) string {
	if machine := machineOf(id); machine != "" {
		return "check of machine " + machine
	}
	return "check of " + id
}
