package manual_test

import (
	"regexp"
	"strings"
)

// A page is a Markdown file, split into the parts that the checks read.
type page struct {
	path  string
	lines []string   // as written
	prose []fragment // each line outside code blocks, with its code spans blanked
	spans []fragment // code spans, without the backticks
	shell []fragment // command lines of sh and console blocks
}

// A fragment is a piece of a page and the line on which it begins.
type fragment struct {
	line int
	text string
}

var codeSpan = regexp.MustCompile("``(.+?)``|`([^`]+)`")

func parsePage(path, text string) *page {
	p := &page{path: path, lines: strings.Split(text, "\n")}
	var outside strings.Builder
	inBlock, language := false, ""
	for i, line := range p.lines {
		if rest, fence := strings.CutPrefix(strings.TrimSpace(line), "```"); fence {
			inBlock, language = !inBlock, rest
		} else if inBlock {
			p.addBlockLine(language, fragment{i + 1, line})
		} else {
			outside.WriteString(line)
		}
		outside.WriteByte('\n')
	}

	// A span may continue on the next line, so spans are found in the whole text.
	prose := []byte(outside.String())
	for _, at := range codeSpan.FindAllStringIndex(outside.String(), -1) {
		span := strings.Join(strings.Fields(strings.Trim(string(prose[at[0]:at[1]]), "`")), " ")
		p.spans = append(p.spans, fragment{1 + strings.Count(outside.String()[:at[0]], "\n"), span})
		for i := at[0]; i < at[1]; i++ {
			if prose[i] != '\n' {
				prose[i] = ' '
			}
		}
	}
	for i, line := range strings.Split(string(prose), "\n") {
		p.prose = append(p.prose, fragment{i + 1, line})
	}
	return p
}

// addBlockLine keeps a line of a code block if it is a command line, or continues one.
func (p *page) addBlockLine(language string, line fragment) {
	if n := len(p.shell); n > 0 && strings.HasSuffix(p.shell[n-1].text, `\`) {
		p.shell[n-1].text = strings.TrimSuffix(p.shell[n-1].text, `\`) + line.text
		return
	}
	command, prompted := strings.CutPrefix(strings.TrimSpace(line.text), "$ ")
	if prompted || language == "sh" || language == "bash" {
		p.shell = append(p.shell, fragment{line.line, command})
	}
}

// shellToken matches a comment, an operator, or a word with its quoted parts.
var shellToken = regexp.MustCompile(`#.*|[|&;()]|(?:'[^']*'|"[^"]*"|\\.|[^\s|&;()])+`)

// commands splits a command line at the shell's operators, and each command into words.
// It drops comments and the variable assignments before a command.
func commands(line string) [][]string {
	var all [][]string
	var words []string
	for _, token := range append(shellToken.FindAllString(line, -1), ";") {
		if strings.ContainsAny(token[:1], "#|&;()") {
			if len(words) > 0 {
				all, words = append(all, words), nil
			}
		} else if len(words) > 0 || token[0] == '-' || !strings.Contains(token, "=") {
			words = append(words, token)
		}
	}
	return all
}

// listsAsRemoved reports whether a span is in the first column of a table of removed names.
func (p *page) listsAsRemoved(span fragment) bool {
	header := span.line - 1
	for header > 0 && strings.HasPrefix(p.lines[header-1], "|") {
		header--
	}
	if !strings.HasPrefix(p.lines[header], "| removed") {
		return false
	}

	firstCell, _, _ := strings.Cut(p.lines[span.line-1], " | ")
	return strings.Contains(firstCell, "`"+span.text+"`")
}
