package status

import (
	"strings"
	"unicode/utf8"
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
	whole = true
	for _, row := range table {
		wrapped := wrap(row, c.width, margin)
		extra := len(wrapped) - 1

		switch {
		case extra > spare:
			lines = append(lines, clip(row, c.width))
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

// wrap breaks a line at spaces behind the margin, and indents the further lines by the margin. It breaks
// a word only if that is longer than they are.
func wrap(line string, width, margin int) (lines []string) {
	rest := []rune(line)
	for len(rest) > width {
		end := width
		for end > margin && rest[end] != ' ' {
			end--
		}
		if end == margin {
			end = width
		}

		lines = append(lines, strings.TrimRight(string(rest[:end]), " "))
		rest = []rune(strings.Repeat(" ", margin) + strings.TrimLeft(string(rest[end:]), " "))
	}
	return append(lines, string(rest))
}
