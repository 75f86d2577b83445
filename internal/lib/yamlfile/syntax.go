package yamlfile

import (
	"bytes"
	"fmt"
	"regexp"
	"slices"
	"sort"
	"strings"
	"unicode/utf8"
)

var (
	errorPrefix = regexp.MustCompile(`^yaml: (line \d+: )?`)
	tabIndent   = regexp.MustCompile(`^[ -]*\t`)
	// reservedStart matches a value that begins with a character that YAML reserves, and is no alias or anchor.
	reservedStart = regexp.MustCompile("(?:^|[:-][ \t]|[,[{])[ \t]*([@`%]|[*&](?:[^\\w-]|$))")
)

const noBreakSpaceCure = "replace the no-break space (U+00A0) with an ordinary one"

func hasNoBreakSpace(line []byte) bool { return bytes.ContainsRune(line, '\u00a0') }

// explain returns the line and the cure of a syntax error.
func explain(text []byte) *Error {
	lines := slices.Collect(bytes.Lines(text))
	if i := slices.IndexFunc(lines, func(line []byte) bool { return !utf8.Valid(line) }); i >= 0 {
		return &Error{i + 1, "unknown text encoding: save the file as UTF-8"}
	}

	line, problem := locate(lines)
	content := lines[line-1]
	reserved := reservedStart.FindSubmatch(content)
	isBadToken := strings.Contains(problem, "cannot start any token")

	switch {
	case strings.HasPrefix(problem, "unknown anchor"): // the library quotes the name, which may be a password
		problem = "an alias has no anchor: define &NAME before *NAME, or put a value that begins with * in quotes"
	case strings.Contains(problem, "tab character"), isBadToken && tabIndent.Match(content):
		problem = "indent with spaces: YAML allows no tabs there"
	case bytes.HasPrefix(content, []byte("```")):
		problem = "remove the ``` of Markdown"
	case reserved != nil && (isBadToken || strings.Contains(problem, "alphabetic or numeric")):
		problem = fmt.Sprintf(`put the value in quotes, as in "%[1]c...": YAML reserves %[1]c at its beginning`, reserved[1][0])
	case hasNoBreakSpace(content):
		problem = noBreakSpaceCure
	case line > 1 && hasNoBreakSpace(lines[line-2]): // without a space after it, a key is text that continues in the next line
		line, problem = line-1, noBreakSpaceCure
	case strings.HasPrefix(problem, "mapping values are not allowed"):
		problem += `: check the indentation, and put a value that contains ": " in quotes`
	case strings.HasPrefix(problem, "found unknown escape"), strings.Contains(problem, "hexdecimal"):
		problem = "unknown escape sequence: put a value with backslashes in single quotes"
	}
	return &Error{line, problem}
}

// locate finds the first line up to which the text fails as the whole text does. The library's own
// number is often that of the enclosing block, is too low by one for some errors, and is missing for others.
func locate(lines [][]byte) (line int, problem string) {
	// With a blank line first, the library never takes the block's line for unknown, so its message
	// does not depend on where the text is cut.
	lines = append([][]byte{[]byte("\n")}, lines...)
	failure := func(lines [][]byte) string {
		_, err := decode(bytes.Join(lines, nil))
		return fmt.Sprint(err)
	}

	whole := failure(lines)
	line = sort.Search(len(lines)-1, func(i int) bool { return failure(lines[:i+1]) == whole })
	return line, errorPrefix.ReplaceAllString(whole, "")
}
