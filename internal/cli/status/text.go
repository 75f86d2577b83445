package status

import (
	"fmt"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/render"
)

const day = 24 * time.Hour

func printable(text string) string { return render.Printable(text) }

// grid aligns rows. Unlike a render.Table it remembers its widths, so that a list can be printed page by page.
type grid struct{ widths []int }

// align returns a line for each row. The last cell of a row does not widen its column, so it can span several.
func (g *grid) align(rows [][]string) []string {
	for _, row := range rows {
		for i, cell := range row[:len(row)-1] {
			if i == len(g.widths) {
				g.widths = append(g.widths, 0)
			}
			g.widths[i] = max(g.widths[i], utf8.RuneCountInString(cell))
		}
	}

	lines := make([]string, len(rows))
	for n, row := range rows {
		var b strings.Builder
		for i, cell := range row[:len(row)-1] {
			fmt.Fprintf(&b, "%-*s  ", g.widths[i], cell)
		}
		lines[n] = strings.TrimRight(b.String()+row[len(row)-1], " ")
	}
	return lines
}

func align(rows [][]string) []string { return new(grid).align(rows) }

// joinLines returns the text to print. All output passes through it, because clients choose names and reasons.
func joinLines(lines []string) []byte {
	var text []byte
	for _, line := range lines {
		text = append(append(text, printable(line)...), '\n')
	}
	return text
}

// clip shortens a text to a number of characters.
func clip(text string, width int) string {
	if runes := []rune(text); len(runes) > width {
		return string(runes[:width-1]) + "…"
	}
	return text
}

// some joins the first few items, and counts the others.
func some(items []string, limit int) string {
	if len(items) <= limit {
		return strings.Join(items, ", ")
	}
	return fmt.Sprintf("%s and %d more", strings.Join(items[:limit], ", "), len(items)-limit)
}

// span formats a length of time with at most two units.
func span(ms int64) string {
	switch d := time.Duration(max(0, ms)) * time.Millisecond; {
	case d < 10*time.Minute:
		return render.Duration(d.Truncate(time.Second))
	case d < 2*day:
		return render.Duration(d.Truncate(time.Minute))
	case d < 10*day && d%day >= time.Hour:
		return fmt.Sprintf("%dd%dh", d/day, d%day/time.Hour)
	default:
		return fmt.Sprintf("%dd", d/day)
	}
}

// age returns how long ago a time was, or "" for the zero time.
func age(t wire.Time) string {
	if t == 0 {
		return ""
	}
	return span(time.Since(t.Time()).Milliseconds())
}

// moment returns a time with its distance from now, or "" for the zero time.
func moment(t wire.Time) string {
	switch left := time.Until(t.Time()); {
	case t == 0:
		return ""
	case left > time.Second:
		return render.Minute(t) + ", in " + span(left.Milliseconds())
	}
	return render.Minute(t) + ", " + age(t) + " ago"
}

func stateOf(t *wire.Thing) string {
	if t.Silenced {
		return t.State + " (silenced)"
	}
	return t.State
}

// number formats 0 as "".
func number[N int | uint64](n N) string {
	if n == 0 {
		return ""
	}
	return strconv.FormatUint(uint64(n), 10)
}

// prefixed returns a text after a prefix, or "" if the text is empty.
func prefixed(prefix, text string) string {
	if text == "" {
		return ""
	}
	return prefix + text
}

func silenceName(s *wire.Silence) string {
	return strings.TrimPrefix(s.Match+" "+s.Name, wire.MatchAny+" ")
}

func timeLeft(until wire.Time) string { return span(time.Until(until.Time()).Milliseconds()) }
