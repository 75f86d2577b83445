package availability

import (
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// textMark makes a spreadsheet take a cell as text.
const textMark = "'"

var (
	monthWords = strings.Fields(`jan feb mar apr may jun jul aug sep sept oct nov dec
		january february march april june july august september october november december`)

	// valueWords are the other words in a number, a date or a time, as in 1e5, 5pm or 2026-12-01T10:00Z.
	valueWords = strings.Fields(`e a p am pm t z mon tue wed thu fri sat sun
		monday tuesday wednesday thursday friday saturday sunday`)
)

// textCell returns a name as a cell that a spreadsheet keeps as text. Most names need no mark.
func textCell(name string) string {
	parts := strings.Split(name, ";") // many spreadsheets also begin a cell there
	for i, part := range parts {
		if mayBeConverted(part) {
			parts[i] = textMark + part
		}
	}
	return strings.Join(parts, ";")
}

// mayBeConverted reports whether a spreadsheet may take a text for a formula, a number, a date, a time or a boolean.
func mayBeConverted(text string) bool {
	text = strings.ToLower(text)
	first, _ := utf8.DecodeRuneInString(text)

	switch {
	case text == "":
		return false
	case unicode.IsDigit(first):
		onlyValue, _ := classifyWords(text)
		return onlyValue
	case unicode.IsLetter(first), first == '_':
		onlyValue, hasMonth := classifyWords(text)
		isDate := onlyValue && hasMonth && strings.ContainsFunc(text, unicode.IsDigit)
		return isDate || slices.Contains([]string{"true", "false"}, strings.TrimSpace(text))
	}
	return true // such as = + - @ $ ( or the mark itself
}

// classifyWords reports whether all words of a text can be part of a value, and whether one of them is a month.
func classifyWords(text string) (onlyValue, hasMonth bool) {
	isGap := func(r rune) bool { return !unicode.IsLetter(r) }

	for word := range strings.FieldsFuncSeq(text, isGap) {
		switch {
		case slices.Contains(monthWords, word):
			hasMonth = true
		case !slices.Contains(valueWords, word):
			return false, false
		}
	}
	return true, hasMonth
}
