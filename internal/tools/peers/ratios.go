package main

import (
	"fmt"
	"html"
	"math"
	"slices"
	"strings"
)

// ratio compares one column of two entries of a workload. It becomes a row of the table
// and a bar of the chart at the top of the page.
type ratio struct {
	work         string // names the row, in at most 45 characters
	ours, theirs string // labels of entries
	peer         string // names the server of theirs; a final * says that it promises less
	column       int
	unit         string // follows both figures, as "/s" does
	lowerWins    bool
}

// sharesFigure reports whether two ratios of a workload have one side in common.
func (r ratio) sharesFigure(other ratio) bool {
	return r.column == other.column && (r.ours == other.ours || r.theirs == other.theirs)
}

// comparison is a ratio with its medians.
type comparison struct {
	ratio
	format                    func(float64) string
	rollcall, other, baseline float64 // baseline is unknown unless the workload has its entry
	clients                   string  // of both sides
	repeats                   bool    // an earlier row has one of its figures, so the chart leaves it out
}

// hasRatio reports whether both sides were measured, and the advantage is finite. A peer may
// have a cost of 0, as etcd has on the disk.
func (c comparison) hasRatio() bool {
	peerCostsNothing := c.lowerWins && c.other == 0
	return c.rollcall > 0 && (c.other > 0 || peerCostsNothing)
}

// compare returns the ratios of the workloads for which both sides have a figure.
func (rs results) compare(workloads []*workload) (rows []comparison) {
	for _, w := range workloads {
		var shown []ratio
		for _, r := range w.ratios {
			figure := func(label string) float64 {
				if w.entry(label) == nil {
					return unknown
				}
				return median(rs.figures(w, label, r.column))
			}
			c := comparison{ratio: r, format: w.columns[r.column].format, rollcall: figure(r.ours), other: figure(r.theirs), baseline: figure(baselineLabel(r.ours))}
			if c.hasRatio() {
				measured := rs[w.name]
				clients := []string{measured.describe(w.entry(r.ours).library), measured.describe(w.entry(r.theirs).library)}
				c.peer, c.clients = measured.withVersion(r.peer), strings.Join(slices.Compact(clients), ", ")
				c.repeats = slices.ContainsFunc(shown, r.sharesFigure)
				shown = append(shown, r)
				rows = append(rows, c)
			}
		}
	}
	return rows
}

// entry returns the entry with a label, or nil.
func (w *workload) entry(label string) *entry {
	if i := slices.IndexFunc(w.entries, func(e *entry) bool { return e.label == label }); i >= 0 {
		return w.entries[i]
	}
	return nil
}

// withVersion returns the name of a server with the major and minor version that was measured.
func (r *result) withVersion(peer string) string {
	name := strings.TrimSuffix(peer, "*")
	for _, server := range r.Servers {
		version, named := strings.CutPrefix(server, name+" ")
		if parts := versionParts(version); named && len(parts) >= 2 {
			return fmt.Sprintf("%s %d.%d%s", name, parts[0], parts[1], peer[len(name):])
		}
	}
	return peer
}

// advantage returns how many times better a figure is than the peer's. Below 1 the peer wins.
func (c comparison) advantage(figure float64) float64 {
	if c.lowerWins {
		return c.other / figure
	}
	return figure / c.other
}

// noise is the factor by which a ratio can move between runs. The page states it.
const noise = 1.2

// verdict says where rollcall stands in a comparison. It is also a class of the chart's style.
type verdict string

const (
	ahead  verdict = "ahead"
	level  verdict = "level"
	behind verdict = "behind"
)

func verdictOf(advantage float64) verdict {
	switch {
	case advantage > noise:
		return ahead
	case advantage < 1/noise:
		return behind
	}
	return level
}

// describeRatio returns the advantage of a figure as the table and the chart show it.
func (c comparison) describeRatio(figure float64) string {
	advantage := c.advantage(figure)
	text := formatRatio(advantage)
	if verdictOf(advantage) == level {
		text += " level"
	}
	if c.repeats {
		return "(" + text + ")"
	}
	return text
}

// withoutRepeats returns the rows that count, in which each figure occurs once.
func withoutRepeats(rows []comparison) []comparison {
	return slices.DeleteFunc(slices.Clone(rows), func(c comparison) bool { return c.repeats })
}

func formatRatio(r float64) string {
	if r < 10 {
		return fmt.Sprintf("%.2f×", r)
	}
	return formatFigure(r) + "×"
}

// ratioTable returns the table of ratios, with columns for the baseline if it was measured.
func ratioTable(rows []comparison) string {
	var out strings.Builder
	switch {
	case slices.ContainsFunc(rows, func(c comparison) bool { return c.baseline > 0 }):
		out.WriteString("| work | rollcall | peer | ratio | clients | baseline | its ratio |\n| --- | --- | --- | --- | --- | --- | --- |\n")
	case len(rows) > 0:
		out.WriteString("| work | rollcall | peer | ratio | clients |\n| --- | --- | --- | --- | --- |\n")
	}
	for _, c := range rows {
		fmt.Fprintf(&out, "| %s | %s | %s: %s | %s | %s |", c.work, c.format(c.rollcall)+c.unit, c.peer, c.format(c.other)+c.unit, c.describeRatio(c.rollcall), c.clients)
		if c.baseline > 0 {
			fmt.Fprintf(&out, " %s | %s |", c.format(c.baseline)+c.unit, c.describeRatio(c.baseline))
		}
		out.WriteString("\n")
	}
	return out.String()
}

// describeChart returns the chart's text for readers who cannot see it.
func describeChart(rows []comparison) string {
	count := make(map[verdict]int)
	for _, c := range withoutRepeats(rows) {
		count[verdictOf(c.advantage(c.rollcall))]++
	}
	return fmt.Sprintf("Bar chart of the ratios in the table below, on a logarithmic scale. rollcall is ahead in %d comparisons, level in %d and behind in %d.",
		count[ahead], count[level], count[behind])
}

// The layout of the chart, in pixels.
const (
	chartWidth = 860
	plotLeft   = 450 // the labels stand to the left of it
	plotRight  = 810
	plotTop    = 40
	rowHeight  = 24
)

// chartStyle gives the chart a background of its own, so that it stays legible on a page
// whose theme differs from the browser's.
const chartStyle = `<style>
svg { font: 13px system-ui, sans-serif; --paper: #fff; --ink: #1f2328; --faint: #59636e; --grid: #d1d9e0; --ahead: #0969da; --behind: #bc4c00 }
@media (prefers-color-scheme: dark) { svg { --paper: #0d1117; --ink: #f0f6fc; --faint: #9198a1; --grid: #3d444d; --ahead: #4493f8; --behind: #f0883e } }
text { fill: var(--ink) } line { stroke: var(--grid) } .one { stroke: var(--ink) }
.paper { fill: var(--paper) } .faint, .level { fill: var(--faint) } .ahead { fill: var(--ahead) } .behind { fill: var(--behind) }
.figure { stroke: var(--paper); stroke-width: 4px; paint-order: stroke }
</style>`

// drawChart returns an SVG with one bar for each ratio that counts, from 1 on a logarithmic
// scale. The bar of a ratio of 0 ends at the left edge.
func drawChart(rows []comparison) string {
	rows = withoutRepeats(rows)
	least, most := 0.25, 4.0
	for _, c := range rows {
		if r := c.advantage(c.rollcall); r > 0 {
			least, most = min(least, r), max(most, r)
		}
	}
	x := func(r float64) float64 {
		return plotLeft + (plotRight-plotLeft)*math.Log(max(r, least)/least)/math.Log(most/least)
	}
	bottom := plotTop + len(rows)*rowHeight
	var out strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&out, format+"\n", args...) }
	line(`<svg xmlns="http://www.w3.org/2000/svg" width="%d" height="%d" viewBox="0 0 %[1]d %[2]d" role="img">`, chartWidth, bottom+34)
	line("<title>%s</title>\n%s", describeChart(rows), chartStyle)
	line(`<rect class="paper" width="100%%" height="100%%" rx="6"/>`)
	line(`<text class="behind" x="%.0f" y="24" text-anchor="end">← the peer is better</text>`, x(1)-8)
	line(`<text class="ahead" x="%.0f" y="24">rollcall is better →</text>`, x(1)+8)
	for _, tick := range []float64{0.01, 0.03, 0.1, 0.3, 1, 3, 10, 30, 100} {
		if least <= tick && tick <= most {
			line(`<line x1="%.0f" x2="%.0[1]f" y1="%d" y2="%d"/>`, x(tick), plotTop, bottom)
			line(`<text class="faint" x="%.0f" y="%d" text-anchor="middle">%g×</text>`, x(tick), bottom+20, tick)
		}
	}
	for i, c := range rows {
		r, y := c.advantage(c.rollcall), plotTop+i*rowHeight
		anchor, gap := "start", 5.0
		if r < 1 {
			anchor, gap = "end", -5
		}
		if strings.Contains(c.clients, string(handWritten)) {
			c.work += "†"
		}
		line(`<text x="12" y="%d">%s <tspan class="faint">· %s</tspan></text>`, y+16, html.EscapeString(c.work), html.EscapeString(c.peer))
		line(`<rect class="%s" x="%.1f" y="%d" width="%.1f" height="16"/>`, verdictOf(r), min(x(1), x(r)), y+4, math.Abs(x(r)-x(1)))
		line(`<text class="figure" x="%.0f" y="%d" text-anchor="%s">%s</text>`, x(r)+gap, y+16, anchor, c.describeRatio(c.rollcall))
	}
	line(`<line class="one" x1="%.0f" x2="%.0[1]f" y1="%d" y2="%d"/>`, x(1), plotTop, bottom)
	line(`<text class="faint" x="12" y="%d">† with a hand-written client</text>`, bottom+20)
	line("</svg>")
	return out.String()
}
