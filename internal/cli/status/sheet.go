package status

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/internal/protocol/lockname"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

// How many items each list of a description shows, unless the output is wide.
const (
	maxItems   = 20
	maxDetails = 5 // failures of an incident, waiters of a lock, and past outages
)

// sheet is the text of one description: a sentence, labeled fields, and then sections.
type sheet struct {
	*statusCommand
	*description
	fields   [][]string
	sections []string
}

func (c *statusCommand) sheets(descriptions []description) (lines []string) {
	for i := range descriptions {
		if i > 0 {
			lines = append(lines, "")
		}
		lines = append(lines, (&sheet{statusCommand: c, description: &descriptions[i]}).lines()...)
	}
	return lines
}

func (s *sheet) lines() []string {
	s.addBasics()
	s.addJob()
	s.addLock()
	s.addMail()
	s.addMaintenance()
	s.addIncidents()
	s.addParts()
	s.addJobsOfService()
	s.addChecks()
	s.addOutages()

	title := thing.Title(s.Kind, s.Name) + " " + thing.Predicate(s.State)
	if s.Silenced {
		title += " (silenced)"
	}
	return slices.Concat([]string{title}, indent(align(s.fields)), s.sections)
}

// field adds a line for each text that is not empty, and labels the first.
func (s *sheet) field(label string, texts ...string) {
	for _, text := range texts {
		if text != "" {
			s.fields, label = append(s.fields, []string{label, text}), ""
		}
	}
}

func (s *sheet) section(title string, lines []string) {
	if len(lines) > 0 {
		s.sections = append(append(s.sections, "", title), indent(lines)...)
	}
}

func indent(lines []string) []string {
	for i := range lines {
		lines[i] = "  " + lines[i]
	}
	return lines
}

// first returns the first lines of a list, and says how to see the others.
func (s *sheet) first(lines []string, usual int) []string {
	if limit := s.limit(usual); len(lines) > limit {
		return append(lines[:limit], fmt.Sprintf("and %d more; -o wide lists them", len(lines)-limit))
	}
	return lines
}

// suggest returns a command line about an id.
func suggest(verb, id, ns string) string {
	return "rollcall " + verb + " " + command.ShellWord(id) + command.NSFlag(ns)
}

func (s *sheet) addBasics() {
	if ns := s.Thing.NS; s.everywhere || ns != wire.DefaultNS {
		s.field("Namespace:", ns)
	}
	s.field("Since:", moment(s.Since))
	s.field("Why:", s.Reason)
	if cause := s.Cause; cause != nil {
		s.field("Cause:", fmt.Sprintf("%s %s %s", cause.Kind, cause.Name, thing.Predicate(cause.State)))
	}
	s.field("Severity:", s.Severity)

	s.field("Profile name:", s.Label)
	s.field("Service:", s.Service)
	s.field("Machine:", s.Machine)
	s.field("Address:", s.Address)
	if s.Kind == thing.Person {
		s.field("Devices:", number(s.Count))
	}
	if s.Agent != nil {
		s.field("Agent:", append([]string{prefixed("version ", s.Agent.Version)}, s.Agent.Problems...)...)
	}
	if s.WantsWide() {
		s.field("ID:", s.ID)
	}
}

func (s *sheet) addJob() {
	job := s.Job
	if job == nil {
		return
	}

	if job.State == thing.Paused {
		s.field("Resume:", suggest("jobs resume", job.ID, job.NS))
	}
	s.field("Schedule:", render.Schedule(job.Timing))
	if run := job.LastRun; run != nil {
		result := run.Result + prefixed(" on ", run.Host)
		if run.DurationMS > 0 {
			result += " after " + render.Milliseconds(run.DurationMS)
		}
		s.field("Last run:", result+prefixed(", ", moment(cmp.Or(run.EndedAt, run.StartedAt))))
	}
	s.field("Last success:", cmp.Or(moment(job.SucceededAt), "none is known"))

	if job.State == thing.Late {
		s.field("Was due:", moment(job.DueAt))
	} else {
		s.field("Next due:", moment(job.DueAt))
	}
	if len(job.Runs) > 0 {
		s.field("Runs:", suggest("jobs show", job.ID, job.NS)+" lists them with their output")
	}
}

func (s *sheet) addLock() {
	if s.Lock == nil {
		return
	}

	describe := func(leases []wire.Lease) (lines []string) {
		for i := range leases {
			l := &leases[i]
			who := cmp.Or(lockname.Host(l.ID), l.ID) + prefixed(" at ", wire.FormatAddress(l.Address, l.Port))
			lines = append(lines, who+", queued "+age(l.GrantedAt)+" ago"+s.IfWide(", id %s", l.ID))
		}
		return lines
	}
	s.field("Holders:", s.first(describe(s.Lock.Holders), maxItems)...)

	waiters := describe(s.Lock.Waiters[:min(len(s.Lock.Waiters), s.limit(maxDetails))])
	s.field("Waiters:", append(waiters, andMore(s.Lock.Waiting-len(waiters)))...)

	for _, slot := range s.Lock.Blocked {
		s.field("Blocked:", "by "+cmp.Or(lockname.Host(slot.ID), slot.ID)+" for another "+render.Milliseconds(slot.EndsInMS))
	}
}

func andMore(n int) string {
	if n <= 0 {
		return ""
	}
	return fmt.Sprintf("and %d more", n)
}

func (s *sheet) addMail() {
	var lines []string
	ns, own := s.Thing.NS, 0
	for _, box := range s.Mailboxes {
		lines = append(lines, "mailbox "+box.ID+" has "+describeMailbox(ns, box))
		if box.ID == s.Name {
			own = box.Pending
		}
	}

	// The count of a device includes its own mailbox, which mail list does not show.
	if s.Kind == thing.Person && s.Waiting > 0 || s.Kind == thing.Device && s.Waiting > own {
		lines = slices.Insert(lines, 0, fmt.Sprintf("%s (%s)", words.Count(s.Waiting, "waiting message"), suggest("mail list", s.Name, ns)))
	}
	if lines = s.first(lines, maxItems); s.MailHidden {
		lines = append(lines, "messages that this token may not count are hidden")
	}
	s.field("Mail:", lines...)
}

// describeMailbox counts the messages of a mailbox, and names the commands that list them.
func describeMailbox(ns string, box wire.ThingMailbox) string {
	var parts []string
	if box.Pending > 0 {
		parts = append(parts, fmt.Sprintf("%s (%s)", words.Count(box.Pending, "waiting message"), suggest("mailbox list", box.ID, ns)))
	}
	if box.Dead > 0 {
		parts = append(parts, fmt.Sprintf("%s (%s)", words.Count(box.Dead, "dead letter"), suggest("mailbox dead", box.ID, ns)))
	}
	return strings.Join(parts, " and ")
}

func (s *sheet) addMaintenance() {
	var silences, drains []string
	for _, silence := range s.Silences {
		silences = append(silences, silenceName(&silence)+" until "+render.Minute(silence.Until)+prefixed(", by ", silence.Author)+prefixed(": ", silence.Reason))
	}
	for _, d := range s.Drains {
		drains = append(drains, d.ID+" since "+render.Minute(d.CreatedAt)+prefixed(", by ", d.Author)+prefixed(": ", d.Reason))
	}

	s.field("Silences:", s.first(silences, maxItems)...)
	s.field("Kept drains:", s.first(drains, maxItems)...)
}

func (s *sheet) addIncidents() {
	var lines []string
	shown := s.Incidents[:min(len(s.Incidents), s.limit(maxDetails))]
	for i := range shown {
		in := &shown[i]
		lines = append(lines, fmt.Sprintf("%d, for %s: %s", in.ID, age(in.Since), in.Summary))

		var failures [][]string
		latest := in.Failures[max(0, len(in.Failures)-s.limit(maxDetails)):]
		for _, f := range slices.Backward(latest) {
			text := strings.TrimSuffix(f.Text, ".")
			if f.Count > 1 {
				text += "; " + render.Times(uint64(f.Count)) + " so far"
			}
			if f.BackAt != 0 {
				text += "; back for " + age(f.BackAt)
			} else if f.PassesAgain {
				text += "; its check passes again"
			}
			failures = append(failures, []string{age(f.At) + " ago", text})
		}
		if more := andMore(len(in.Failures) + in.Unlisted - len(latest)); more != "" {
			failures = append(failures, []string{more})
		}
		lines = append(lines, indent(align(failures))...)
		if in.Advice != "" {
			lines = append(lines, indent([]string{in.Advice})...)
		}
	}

	if more := andMore(len(s.Incidents) - len(shown)); more != "" {
		lines = append(lines, more+"; -o wide lists them")
	}
	s.section("Open incidents:", lines)
}

// partTables has the title and the columns for the parts of each kind.
var partTables = map[string]struct {
	title   string
	columns []column
}{
	thing.Service: {"Instances:", []column{nameColumn, stateColumn, ageColumn, machineColumn, addressColumn, reasonColumn}},
	thing.Machine: {"Instances and jobs:", []column{kindColumn, nameColumn, stateColumn, ageColumn, serviceColumn, addressColumn, reasonColumn}},
	thing.Room:    {"People:", []column{nameColumn, labelColumn, stateColumn, ageColumn, reasonColumn}},
	thing.Person:  {"Rooms:", []column{nameColumn, countColumn("PEOPLE")}},
	thing.Device:  {"Rooms:", []column{nameColumn, countColumn("PEOPLE")}},
}

func (s *sheet) addParts() {
	table, known := partTables[s.Kind]
	if !known || len(s.Parts) == 0 {
		return
	}

	// The worst come first, because the list may be cut. Columns that no part fills are left out.
	slices.SortStableFunc(s.Parts, func(a, b wire.Thing) int {
		return cmp.Compare(slices.Index(thing.States, a.State), slices.Index(thing.States, b.State))
	})
	shown := s.Parts[:min(len(s.Parts), s.limit(maxItems))]
	columns := slices.DeleteFunc(slices.Clone(table.columns), func(col column) bool {
		return !slices.ContainsFunc(shown, func(t wire.Thing) bool { return col.cell(&t) != "" })
	})

	rows := [][]string{titlesOf(columns)}
	for i := range shown {
		rows = append(rows, rowOf(columns, &shown[i]))
	}
	if more := andMore(len(s.Parts) - len(shown)); s.NextCursor != "" {
		rows = append(rows, []string{"and more; -o wide lists them"})
	} else if more != "" {
		rows = append(rows, []string{more + "; -o wide lists them"})
	}
	s.section(table.title, align(rows))
}

func (s *sheet) addJobsOfService() {
	if len(s.Jobs) == 0 {
		return
	}

	columns := []column{nameColumn, stateColumn, ageColumn, reasonColumn}
	rows := [][]string{titlesOf(columns)}
	for i := range s.Jobs {
		rows = append(rows, rowOf(columns, &s.Jobs[i]))
	}
	s.section("Jobs:", s.first(align(rows), 1+maxItems))
}

func (s *sheet) addChecks() {
	var failing, passing [][]string
	for _, check := range s.Checks {
		row := []string{check.Status, cmp.Or(check.Instance, s.Name), check.Name}
		output := strings.Join(strings.Fields(check.Output), " ")

		if check.Status == "passing" {
			passing = append(passing, append(row, clip(output, s.limit(screenWidth))))
		} else {
			failing = append(failing, append(row, output))
		}
	}
	s.section("Checks:", s.first(align(append(failing, passing...)), maxItems))
}

func (s *sheet) addOutages() {
	h := s.History
	if h == nil {
		return
	}

	total := "none"
	if h.Count > 0 {
		total = fmt.Sprintf("%d, %s in total", h.Count, span(h.TotalMS))
	} else if s.Severity == wire.SeverityWarning {
		total = "none; a warning does not count"
	}

	var lines []string
	for _, o := range slices.Backward(h.Outages) {
		length := span(int64(cmp.Or(o.To, h.Until) - o.From))
		if o.To == 0 {
			length += " so far"
		}
		if o.SilencedMS > 0 {
			length += ", " + span(o.SilencedMS) + " of it silenced"
		}
		lines = append(lines, render.Minute(o.From)+"  "+length+prefixed(", incident ", number(o.Incident)))
	}
	lines = s.first(lines, maxDetails)

	title := fmt.Sprintf("Outages in the last %s: %s", words.Count(int(h.Until.Time().Sub(h.Since.Time())/day), "day"), total)
	title += uncountedTime(h) + unknownTime(h)
	s.sections = append(append(s.sections, "", title), indent(lines)...)
}

// uncountedTime returns the clauses about the time that counts neither as available nor as unavailable.
func uncountedTime(h *wire.Outages) (text string) {
	if h.SilencedMS > 0 {
		text += "; " + span(h.SilencedMS) + " more silenced"
	}
	if h.ExcusedMS > 0 {
		text += "; " + span(h.ExcusedMS) + " excused"
	}
	return text
}

// unknownTime returns the clauses about the beginning of the records, and about the gaps in them.
func unknownTime(h *wire.Outages) (text string) {
	gaps := h.Unknown
	if len(gaps) > 0 && gaps[0].From <= h.Since && gaps[0].To != 0 {
		text = "; records begin at " + render.Minute(gaps[0].To)
		gaps = gaps[1:]
	}

	var total int64
	for _, gap := range gaps {
		total += int64(cmp.Or(gap.To, h.Until) - gap.From)
	}
	if total > 0 {
		text += "; " + span(total) + " unknown"
	}
	return text
}
