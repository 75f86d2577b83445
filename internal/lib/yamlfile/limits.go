package yamlfile

import "fmt"

// The sizes of files, in bytes. Readers stop there.
const (
	MaxSize = 1 << 20
	// MaxExpectationsSize leaves 2 KiB for each expectation that a namespace can have.
	MaxExpectationsSize = 4 << 20
)

// maxMarks limits the lines of a text, and its separators. The size alone does not make a file cheap:
// the parser spends some 200 bytes on a key or a value, which may be a single letter.
const maxMarks = 200_000

// checkDensity bounds the tree before it is built: a line or a separator adds a few nodes at most.
// It does not know the syntax, so it also counts in comments and quotes.
func checkDensity(text []byte) error {
	line, separators := 1, 0
	for i, c := range text {
		if c == '\n' {
			line++
		}
		if isSeparator(text[i:]) {
			separators++
		}

		if line > maxMarks || separators > maxMarks {
			return &Error{line, fmt.Sprintf("the file has more than %d lines or separators (commas, colons, opening brackets and the dashes of lists): "+
				"check that it is the right file, and shorten or split it", maxMarks)}
		}
	}
	return nil
}

// isSeparator reports whether a text begins with a character after which a key or a value may follow.
func isSeparator(text []byte) bool {
	switch text[0] {
	case ',', ':', '?', '[', '{':
		return true
	case '-': // YAML has line breaks beyond ASCII
		return len(text) > 1 && (text[1] <= ' ' || text[1] > '~')
	}
	return false
}
