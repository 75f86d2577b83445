package render

import (
	"fmt"
	"io"
	"os"
	"strings"
	"unicode/utf8"

	"golang.org/x/term"
)

// ClearScreen moves the cursor to the upper left corner and clears the screen.
const ClearScreen = "\x1b[H\x1b[2J"

// FileOf returns the file behind a reader or writer. It sees through one wrapper.
func FileOf(w any) (*os.File, bool) {
	if wrapper, ok := w.(interface{ Unwrap() io.Writer }); ok {
		return FileOf(wrapper.Unwrap())
	}
	f, ok := w.(*os.File)
	return f, ok
}

// IsTerminal reports whether w, a reader or writer, is a terminal.
func IsTerminal(w any) bool {
	width, _ := ScreenSize(w)
	return width > 0
}

// ScreenSize returns the size of a terminal in characters, or 0, 0 if w is not a
// terminal.
func ScreenSize(w any) (width, height int) {
	f, ok := FileOf(w)
	if !ok || !term.IsTerminal(int(f.Fd())) {
		return 0, 0
	}
	if width, height, err := term.GetSize(int(f.Fd())); err == nil && width > 0 && height > 0 {
		return width, height
	}
	return 80, 24 // the terminal does not tell its size
}

// DrawScreen replaces the content of the terminal by a text.
func DrawScreen(w io.Writer, text string) error {
	width, height := ScreenSize(w)
	return PrintText(w, []byte(ClearScreen+fitToScreen(text, width, height)))
}

// DrawSentences is DrawScreen for a text that is no table. It lets the terminal wrap long lines if
// the screen has room for all of them.
func DrawSentences(w io.Writer, text string) error {
	width, height := ScreenSize(w)
	if width == 0 || wrappedHeight(text, width) >= height {
		return DrawScreen(w, text)
	}
	return PrintText(w, []byte(ClearScreen+text))
}

// wrappedHeight returns how many lines of a screen a text takes.
func wrappedHeight(text string, width int) (height int) {
	for line := range strings.Lines(text) {
		length := Cells(strings.TrimSuffix(line, "\n"))
		height += max(1, (length+width-1)/width)
	}
	return height
}

// fitToScreen cuts long lines, and replaces the last lines by "… and 7 more" if
// there are too many: if the terminal wrapped or scrolled, the head of the list
// would be lost. The last line of the screen stays free for the cursor. With a
// width or height of 0 the text stays as it is.
func fitToScreen(text string, width, height int) string {
	if width < 1 || height < 3 {
		return text
	}
	lines := strings.Split(strings.TrimSuffix(text, "\n"), "\n")
	if over := len(lines) - (height - 1); over > 0 {
		lines = append(lines[:height-2], fmt.Sprintf("… and %d more", over+1))
	}
	for i, line := range lines {
		if utf8.RuneCountInString(line) > width {
			lines[i] = string([]rune(line)[:width-1]) + "…"
		}
	}
	return strings.Join(lines, "\n") + "\n"
}
