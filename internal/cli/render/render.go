// Package render formats what commands print: tables, JSON, times and counts, and full
// screens on a terminal.
package render

import (
	"encoding/json"
	"fmt"
	"io"

	"github.com/rollcall/rollcall/internal/lib/words"
)

// IfWide formats a part of a sentence that is printed with -o wide only. Epochs,
// revisions and offsets have up to 16 digits, and people seldom need them.
func IfWide(wide bool, format string, args ...any) string {
	if !wide {
		return ""
	}
	return fmt.Sprintf(format, args...)
}

// PrintText writes a text. It fails if the disk is full or the reader closed the
// pipe.
func PrintText(w io.Writer, text []byte) error {
	if _, err := w.Write(text); err != nil {
		return fmt.Errorf("print: %w", err)
	}
	return nil
}

// PrintJSON prints v as one line of JSON.
func PrintJSON(w io.Writer, v any) error {
	e := json.NewEncoder(w)
	e.SetEscapeHTML(false)
	if err := e.Encode(v); err != nil {
		return fmt.Errorf("print: %w", err)
	}
	return nil
}

// Printable replaces control characters, which a terminal would act on.
func Printable(s string) string { return words.Printable(s) }
