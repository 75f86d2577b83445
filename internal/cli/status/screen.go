package status

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/advice"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

// The size of the summary, unless it is wide.
const (
	screenWidth = 100 // if the output is no terminal
	minWidth    = 80  // shorter lines would lose their reasons, so they may wrap
	minHeight   = 12
	pipedTable  = 23 // lines of the table of troubles if the output is no terminal
)

// screen returns the lines of the summary. On a terminal the footer gives way to the table of troubles.
func (c *statusCommand) screen(s *summary) []string {
	lines, footers := append(c.clipLines(c.headline(s)), ""), c.footers(s)

	if len(s.Trouble)+len(s.Notices) > 0 {
		height, wrapHeight := pipedTable, pipedTable
		if c.height > 0 {
			free := c.height - len(lines) - 1
			height = free - len(footers[len(footers)-1])
			wrapHeight = free - len(footers[0])
		}
		lines = append(append(lines, c.tableWithNotices(s, height, wrapHeight)...), "")
	}

	for c.height > 0 && !c.WantsWide() && len(footers) > 1 && len(lines)+len(footers[0]) > c.height {
		footers = footers[1:]
	}
	return append(lines, c.clipLines(align(footers[0]))...)
}

// tableLines returns the table of troubles. Its rows take at most height lines. Long reasons get further
// lines only up to wrapHeight, so that they push nothing off the screen.
func (c *statusCommand) tableLines(things []wire.Thing, height, wrapHeight int) []string {
	table := c.troubleTable(things, height)
	if c.WantsWide() {
		return table
	}
	if lines, whole := c.fitTable(table, wrapHeight); whole {
		return lines
	}

	lines, _ := c.fitTable(c.troubleTable(things, height-1), wrapHeight-1)
	return append(lines, clip("rollcall status NAME"+c.scopeFlag()+" shows the whole reason", c.width))
}

// clipLines cuts lines to the width of the summary, unless the output is wide.
func (c *statusCommand) clipLines(lines []string) []string {
	for i := range lines {
		lines[i] = clip(lines[i], c.limit(c.width))
	}
	return lines
}

// footers returns the whole footer, and then ever shorter ones. The counts give way first.
func (c *statusCommand) footers(s *summary) [][][]string {
	cluster := c.clusterRows(s)
	notes := slices.Concat(c.setAsideRows(s), cluster, c.namespaceRows(s))
	more := [][]string{{"more", "rollcall status" + c.scopeFlag() + " -o wide shows the whole summary"}}

	return [][][]string{slices.Concat(c.kindRows(s.Kinds), notes), slices.Concat(notes, more), slices.Concat(cluster[:1], more)}
}

// headline returns the node's verdict, unless the node cannot know.
func (c *statusCommand) headline(s *summary) []string {
	v := *s.Verdict
	place := " in namespace " + cmp.Or(v.NS, c.Namespace())
	if c.everywhere && v.NS == "" {
		place = " in " + words.Count(len(s.Namespaces)+len(s.Others), "namespace")
	}

	switch {
	case !s.Cluster.Quorum:
		return []string{"No quorum, so what follows may be out of date: " + s.Cluster.staleness() + "."}
	case v.Shortage != nil:
		return append([]string{v.Headline + prefixed("; ", v.Details) + "."}, c.explainRefusal(s)...)
	case v.Name == "" && (s.Cluster.Voters.Missing > 0 || v.Level == wire.SeverityWarning), s.isClusterCritical():
		place = "" // it is about the cluster
	case sum(s.Kinds).Total == 0 && v.Details == "":
		return []string{
			"There is nothing" + place + " yet. Register a service or a job:",
			"  rollcall run" + command.NSFlag(c.Namespace()) + " --service web --address :8080 -- COMMAND",
			"  rollcall ping" + command.NSFlag(c.Namespace()) + " backup --schedule '0 3 * * *' -- COMMAND",
			"  rollcall agent" + command.NSFlag(c.Namespace()) + " --services checks.yaml  # or a URL: see rollcall agent --help",
		}
	case v.Name != "": // a long name would push the state off the line
		v.Headline = strings.Replace(v.Headline, v.Name, clip(v.Name, c.limit(maxNameWidth)), 1)
	}
	return []string{v.Headline + place + prefixed("; ", v.Details) + "."}
}

// explainRefusal returns the lines that say why writes are refused, unless the table of troubles does.
func (c *statusCommand) explainRefusal(s *summary) []string {
	if slices.ContainsFunc(s.Trouble, func(t wire.Thing) bool { return t.Kind == thing.Space && t.State == thing.Full }) {
		return nil
	}
	return wrap("  "+printable(advice.Shortage(*s.Verdict.Shortage)), c.limit(c.width), len("  "))
}

// kindRows returns a row for each everyday kind, and one for all others.
func (c *statusCommand) kindRows(kinds []wire.KindCount) (rows [][]string) {
	var others []string
	for _, k := range kinds {
		var states []string
		for _, s := range k.States {
			states = append(states, fmt.Sprintf("%d %s", s.Count, s.State))
		}

		total := strconv.Itoa(k.Total)
		if k.Kind == thing.Instance && k.Trouble == 0 && c.height > 0 { // scripts may read the row
			total += " without a service"
		}

		switch {
		case k.Total == 0:
		case slices.Contains(everydayKinds, k.Kind):
			rows = append(rows, []string{thing.Plural(k.Kind), total + ": " + strings.Join(states, ", ")})
		default:
			for _, s := range k.States {
				others = append(others, thing.Count(s.Count, k.Kind)+" "+s.State)
			}
		}
	}
	return withRow(rows, "others", strings.Join(others, ", "))
}

// setAsideRows names the things that somebody has drained or paused, and may have forgotten.
func (c *statusCommand) setAsideRows(s *summary) (rows [][]string) {
	for _, state := range [...]string{thing.Draining, thing.Paused} {
		var names []string
		for _, t := range s.setAside {
			if t.State == state {
				names = append(names, t.Kind+" "+c.qualify(t.NS, t.Name))
			}
		}
		rows = withRow(rows, state, c.few(names))
	}
	return rows
}

// scopeFlag returns the flag that gives a suggested command the same namespaces, after a space.
func (c *statusCommand) scopeFlag() string {
	if c.everywhere {
		return " -A"
	}
	return command.NSFlag(c.Namespace())
}

// withRow adds a row unless its text is empty.
func withRow(rows [][]string, label, text string) [][]string {
	if text == "" {
		return rows
	}
	return append(rows, []string{label, text})
}

// few joins as many items as a line has room for.
func (c *statusCommand) few(items []string) string { return some(items, c.limit(3)) }

// limit returns how many items of a list to show.
func (c *statusCommand) limit(usual int) int {
	if c.WantsWide() {
		return math.MaxInt
	}
	return usual
}

func (c *statusCommand) clusterRows(s *summary) [][]string {
	cluster, text := s.Cluster, s.Cluster.Leader+" leads"
	if !cluster.Quorum {
		text = "no quorum"
	}

	if voters := words.Count(cluster.Voters.Total, "voter"); cluster.Voters.Missing > 0 {
		text += fmt.Sprintf(", %d of %s missing", cluster.Voters.Missing, voters)
	} else if cluster.Voters.Total > 0 {
		text += ", " + voters
	}
	if len(s.fullDisks()) > 0 {
		text += ", disk nearly full on " + c.few(s.fullDisks())
	}
	if !cluster.Quorum || cluster.Voters.Missing > 0 || len(s.fullDisks()) > 0 {
		text += "; see rollcall doctor"
	}

	var holds []string
	for _, h := range s.Holds {
		holds = append(holds, fmt.Sprintf("%s of %s", words.Count(h.Held, "silent lease"), cmp.Or(c.qualify(h.NS, h.Service), "namespace "+h.NS)))
	}
	return withRow([][]string{{"cluster", text}}, "held", c.withHint(holds, "rollcall cluster status"))
}

// qualify puts the namespace before a name if there are several.
func (c *statusCommand) qualify(ns, name string) string {
	if c.everywhere {
		return prefixed(ns+"/", name)
	}
	return name
}

// withHint returns a few items and the command that shows more, or "" if there are none.
func (c *statusCommand) withHint(items []string, hint string) string {
	if len(items) == 0 {
		return ""
	}

	const labelWidth = len("elsewhere  ")
	return clip(c.few(items), c.limit(max(20, c.width-labelWidth-len("; see "+hint)))) + "; see " + hint
}

func (c *statusCommand) namespaceRows(s *summary) (rows [][]string) {
	var silences, drains []string
	for _, n := range s.Namespaces {
		for _, silence := range n.Silences {
			spared := prefixed(", not the ", s.spared(&n, &silence))
			silences = append(silences, fmt.Sprintf("%s (%s left%s)", c.qualify(n.NS, silenceName(&silence)), timeLeft(silence.Until), spared))
		}
		for _, d := range n.Drains {
			drains = append(drains, fmt.Sprintf("%s (for %s)", c.qualify(n.NS, d.ID), age(d.CreatedAt)))
		}
	}

	flag := command.NSFlag(c.Namespace())
	if c.everywhere {
		flag = " --ns NAMESPACE"
	}
	rows = withRow(rows, "alerts", c.describeReceivers(s.Namespaces))
	rows = withRow(rows, "silences", c.withHint(silences, "rollcall silence"+flag))
	rows = withRow(rows, "drains", c.withHint(drains, "rollcall drains"+flag))
	return withRow(rows, "elsewhere", c.describeOthers(s))
}

func (c *statusCommand) describeReceivers(namespaces []namespaceDetails) string {
	var receivers, unheard []string
	for _, n := range namespaces {
		if n.Receivers != nil && len(n.Receivers) == 0 {
			unheard = append(unheard, n.NS)
		}

		for _, to := range n.Receivers {
			notes := []string{to.Format}
			if to.Severity != "" {
				notes = append(notes, "only "+to.Severity)
			}
			if to.Filtered {
				notes = append(notes, "filtered")
			}
			if to.Failing {
				notes = append(notes, thing.Failing)
			}
			if text := to.Name + " (" + strings.Join(notes, ", ") + ")"; !slices.Contains(receivers, text) {
				receivers = append(receivers, text)
			}
		}
	}

	switch {
	case len(unheard) == 0:
		return cmp.Or(prefixed("go to ", c.few(receivers)), "their receivers are not known at the moment")
	case len(receivers) == 0:
		return "go to nobody; start the nodes with --notify to add a receiver"
	}
	return "of " + c.few(unheard) + " go to nobody; others go to " + c.few(receivers)
}

func (c *statusCommand) describeOthers(s *summary) string {
	if c.everywhere {
		if len(s.Others) == 0 {
			return ""
		}
		return "the receivers, silences and drains of " + words.Count(len(s.Others), "more namespace") + " need --ns"
	}

	var troubled, used []string
	for _, n := range s.Others {
		if n.Trouble > 0 {
			troubled = append(troubled, fmt.Sprintf("%d in trouble in %s", n.Trouble, n.NS))
		}
		if n.Things > 0 && sum(s.Kinds).Total == 0 { // the user may have chosen the wrong namespace
			used = append(used, words.Count(n.Things, "thing")+" in "+n.NS)
		}
	}
	return cmp.Or(c.withHint(troubled, "rollcall status -A"), c.withHint(used, "rollcall status -A"))
}
