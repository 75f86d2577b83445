package render

import (
	"fmt"
	"strings"
)

// QuoteOutput indents the output of a job's run, and makes it safe for a terminal.
func QuoteOutput(output string) string {
	var b strings.Builder
	for line := range strings.Lines(strings.ReplaceAll(output, "\t", "    ")) {
		fmt.Fprintln(&b, "    |", Printable(strings.TrimRight(line, "\r\n")))
	}
	return b.String()
}
