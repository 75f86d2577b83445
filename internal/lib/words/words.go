// Package words formats numbers, durations and untrusted text for sentences that people read.
package words

import (
	"fmt"
	"strings"
	"time"
	"unicode"
)

// Milliseconds formats a duration with two or three significant digits.
func Milliseconds(ms int64) string {
	d := time.Duration(ms) * time.Millisecond
	switch {
	case d < 0:
		return "-" + Milliseconds(-ms)
	case d >= time.Hour:
		return Duration(d.Round(time.Minute))
	case d >= 10*time.Second:
		return Duration(d.Round(time.Second))
	case d >= time.Second:
		return d.Round(100 * time.Millisecond).String()
	default:
		return d.String()
	}
}

// Duration formats a duration without zeros at the end: 24h, not 24h0m0s.
func Duration(d time.Duration) string {
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}

// Count returns "1 message", "2 messages" and so on.
func Count[N int | uint64](n N, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %s", n, strings.TrimSuffix(noun, "s")+"s")
}

// Printable replaces control characters, which a terminal would act on.
func Printable(s string) string {
	if isPrintableASCII(s) {
		return s
	}

	return strings.Map(func(r rune) rune {
		if unicode.IsPrint(r) {
			return r
		}
		return '\uFFFD'
	}, s)
}

func isPrintableASCII(s string) bool {
	for i := range len(s) {
		if s[i] < ' ' || s[i] > '~' {
			return false
		}
	}
	return true
}

// Line makes one line of at most limit bytes. It replaces control characters and direction
// overrides, with which a client could forge or reorder the rest of a message.
func Line(text string, limit int) string {
	text = Printable(strings.Join(strings.FieldsFunc(text, unicode.IsSpace), " "))
	if len(text) <= limit {
		return text
	}
	return strings.ToValidUTF8(text[:limit-len("…")], "") + "…"
}
