package status

import (
	"strings"
	"unicode/utf8"

	"github.com/rollcall/rollcall/internal/cli/render"
)

// minReasonWidth is the narrowest column in which a reason continues below its beginning.
const minReasonWidth = 40

// fitTable returns the lines of a table whose last column has the reasons. It shows long rows whole as far
// as that takes at most height lines, and cuts the others. It reports whether it has cut none.
func (c *statusCommand) fitTable(table []string, height int) (lines []string, whole bool) {
	margin := utf8.RuneCountInString(strings.TrimSuffix(table[0], reasonColumn.title))
	if c.width-margin < minReasonWidth {
		margin = len("    ")
	}

	spare := max(0, height-len(table))
	if c.narrow {
		spare = 0
	}

	whole = true
	for _, row := range table {
		wrapped := wrap(row, c.width, margin)
		extra := len(wrapped) - 1

		switch {
		case extra > spare:
			lines = append(lines, c.clipRow(row))
			whole = false
			continue
		case c.height == 0: // a script reads one row from each line
			lines = append(lines, row)
		default:
			lines = append(lines, wrapped...)
		}
		spare -= extra
	}
	return lines, whole
}

// clipRow cuts a row that is too long. On a terminal, a wide character counts twice.
func (c *statusCommand) clipRow(row string) string {
	if c.height == 0 {
		return clip(row, c.width)
	}
	return clip(row, render.RunesIn([]rune(row), c.width))
}

// wrap breaks a line at spaces behind the margin, and indents the further lines by the margin. It breaks
// a word only if that is longer than they are.
func wrap(line string, width, margin int) (lines []string) {
	for render.Cells(line) > width {
		runes := []rune(line)
		fitting := render.RunesIn(runes, width)

		end := fitting
		for end > margin && runes[end] != ' ' {
			end--
		}
		if end <= margin {
			end = fitting
		}

		lines = append(lines, strings.TrimRight(string(runes[:end]), " "))
		line = strings.Repeat(" ", margin) + strings.TrimLeft(string(runes[end:]), " ")
	}
	return append(lines, line)
}
