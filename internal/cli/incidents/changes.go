package incidents

import (
	"cmp"
	"fmt"
	"strconv"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/lib/words"
)

// setting is a key of a file of expectations. Its value is "" if it is not set.
type setting struct{ key, value string }

// describeDeclared says what a file has changed.
func describeDeclared(ns string, done *wire.Declared) string {
	var text strings.Builder
	fmt.Fprintf(&text, "Declared %s in namespace %s: %d new or changed.\n", words.Count(len(done.Expectations), "expectation"), ns, done.Changed)

	for _, c := range done.Changes {
		if c.After == nil {
			text.WriteString(describeWithdrawn(c.Before, c.JobAfter))
		}
	}
	return text.String()
}

func describeDeleted(s wire.Subject) string {
	return "Deleted the expectation of " + render.Printable(s.Kind+" "+s.Name) + ".\n"
}

// describeWithdrawn says that an expectation is deleted, and what remains of its job. job is nil if nothing does.
func describeWithdrawn(x *wire.Expectation, job *wire.Job) string {
	text := describeDeleted(wire.Subject{Kind: x.Subject.Kind, Name: cmp.Or(x.LockName, x.Subject.Name)})
	switch {
	case x.Subject.Kind != wire.SubjectJob:
		return text
	case job == nil:
		return text + "  The job is retired.\n"
	}
	return text + "  The job stays, with the settings of its pings: " + render.Printable(render.Schedule(job.Timing)) + ".\n"
}

// describeDryRun says what a declaration would change.
func describeDryRun(ns string, plan *wire.Declared) string {
	var lines []string
	added := 0
	for _, c := range plan.Changes {
		switch {
		case c.Before == nil:
			added++
			lines = append(lines, "new      "+nameWithSettings(c.After))
		case c.After == nil:
			lines = append(lines, "deleted  "+nameWithSettings(c.Before))
		default:
			lines = append(lines, "changed  "+nameSubject(c.After)+": "+listChanges(settingsOf(c.Before), settingsOf(c.After)))
		}

		if effect := describeEffect(c.JobBefore, c.JobAfter); effect != "" {
			lines = append(lines, "         "+effect)
		}
	}

	var text strings.Builder
	for _, line := range lines {
		text.WriteString(render.Printable(line) + "\n")
	}
	fmt.Fprintf(&text, "Dry run in namespace %s: %d new, %d changed, %d deleted, %d unchanged. Nothing was written.\n",
		ns, added, plan.Changed-added, len(plan.Deleted), len(plan.Expectations)-plan.Changed)
	return text.String()
}

// describeEffect says what a change would do to a job. Either is nil if there is no such job.
func describeEffect(before, after *wire.Job) string {
	switch {
	case before == nil && after == nil:
		return ""
	case before == nil:
		return "the job would begin with " + listSettings(settingsOfJob(after))
	case after == nil && isInTrouble(before):
		return "the job would be retired, which deletes its runs and ends its incident"
	case after == nil:
		return "the job would be retired, which deletes its runs"
	}

	if changes := listChanges(settingsOfJob(before), settingsOfJob(after)); changes != "" {
		return "the job would change: " + changes
	}
	return "the job would keep its timing, service and tags"
}

func nameSubject(x *wire.Expectation) string {
	return x.Subject.Kind + " " + cmp.Or(x.LockName, x.Subject.Name)
}

func nameWithSettings(x *wire.Expectation) string {
	if list := listSettings(settingsOf(x)[len(identityKeys):]); list != "" {
		return nameSubject(x) + ": " + list
	}
	return nameSubject(x)
}

// identityKeys are the first settings of an expectation. They can change, but nameSubject shows them already.
var identityKeys = [...]string{"kind", "lock_name"}

// settingsOf returns all settings of an expectation, always in the same order.
func settingsOf(x *wire.Expectation) []setting {
	tolerate, awaitRetry := "", ""
	if x.Tolerate > 0 {
		tolerate = strconv.Itoa(x.Tolerate)
	}
	if x.AwaitRetry {
		awaitRetry = "true"
	}

	list := []setting{
		{identityKeys[0], x.Subject.Kind},
		{identityKeys[1], x.LockName},
		{"min", formatMinimum(x)},
		{"tolerate", tolerate},
	}
	list = append(list, sharedSettings(x.Timing(), x.Service, *cmp.Or(x.Tags, new([]string)))...)
	return append(list, setting{"await_retry", awaitRetry})
}

// settingsOfJob returns the settings that are in force for a job, and what follows from them.
func settingsOfJob(job *wire.Job) []setting {
	list := sharedSettings(job.Timing, job.Service, job.Tags)
	return append(list, setting{"state", job.State}, setting{"due", render.Minute(job.DueAt)})
}

// sharedSettings returns the settings that both a job and its expectation have.
func sharedSettings(t wire.Timing, service string, tags []string) []setting {
	schedule, tagList := "", ""
	if t.Schedule != "" {
		schedule = strconv.Quote(t.Schedule)
	}
	if len(tags) > 0 {
		tagList = "[" + strings.Join(tags, ", ") + "]"
	}

	return []setting{
		{"schedule", schedule},
		{"tz", t.TZ},
		{"ttl", formatSetting(t.TTLMS)},
		{"grace", formatSetting(t.GraceMS)},
		{"max_duration", formatSetting(t.MaxDurationMS)},
		{"service", service},
		{"tags", tagList},
	}
}

// formatMinimum returns "" unless the subject is a service.
func formatMinimum(x *wire.Expectation) string {
	if x.Subject.Kind != wire.SubjectService {
		return ""
	}
	return strconv.Itoa(x.Min)
}

func listSettings(list []setting) string {
	var parts []string
	for _, s := range list {
		if s.value != "" {
			parts = append(parts, s.key+" "+s.value)
		}
	}
	return strings.Join(parts, ", ")
}

// listChanges compares two lists with the same keys.
func listChanges(before, after []setting) string {
	var parts []string
	for i, old := range before {
		if value := after[i].value; value != old.value {
			parts = append(parts, fmt.Sprintf("%s %s -> %s", old.key, cmp.Or(old.value, "none"), cmp.Or(value, "none")))
		}
	}
	return strings.Join(parts, ", ")
}
