package render

import (
	"bufio"
	"fmt"
	"io"
	"slices"
	"unicode/utf8"
)

const (
	columnGap   = 2        // in spaces
	tableBuffer = 64 << 10 // in bytes; each write is a system call
)

// Table prints aligned columns. They are only two spaces apart, so that most
// tables fit a terminal of 80 columns. Control characters in cells are replaced,
// because clients choose the text.
type Table struct {
	w      io.Writer
	hidden []bool // by column: left out, because the table is not wide

	rows   [][]string // the cells that are shown
	widths []int      // by shown column, in runes
}

// NewTable returns a table that prints all its columns.
func NewTable(w io.Writer, columns ...string) *Table { return NewWideTable(w, true, columns...) }

// NewWideTable returns a table that leaves out its columns for epochs, revisions,
// offsets and meta unless wide is true. Rows have a cell for every column in any case.
func NewWideTable(w io.Writer, wide bool, columns ...string) *Table {
	t := &Table{w: w, hidden: make([]bool, len(columns))}
	for i, name := range columns {
		t.hidden[i] = !wide && slices.Contains([]string{"EPOCH", "REVISION", "OFFSET", "LAST OFFSET", "META"}, name)
	}
	t.AddRow(columns...)
	return t
}

// NewExtendedTable returns a table whose extra columns follow the others only if wide is true. Rows have a cell for
// every column in any case.
func NewExtendedTable(w io.Writer, wide bool, columns []string, extra ...string) *Table {
	t := &Table{w: w, hidden: append(make([]bool, len(columns)), slices.Repeat([]bool{!wide}, len(extra))...)}
	t.AddRow(slices.Concat(columns, extra)...)
	return t
}

// AddRow adds a row; an empty cell is printed as "-".
func (t *Table) AddRow(cells ...string) {
	row := make([]string, 0, len(cells))
	for i, cell := range cells {
		if i < len(t.hidden) && t.hidden[i] {
			continue
		}
		if cell == "" {
			cell = "-"
		}
		row = append(row, Printable(cell))
	}
	t.rows = append(t.rows, row)

	for i := range len(row) - 1 { // nothing follows the last cell
		if i == len(t.widths) {
			t.widths = append(t.widths, 0)
		}
		t.widths[i] = max(t.widths[i], utf8.RuneCountInString(row[i]))
	}
}

// Print writes the table.
func (t *Table) Print() error {
	w := bufio.NewWriterSize(t.w, tableBuffer)
	for _, row := range t.rows {
		_, _ = w.Write(t.appendLine(w.AvailableBuffer(), row)) // Flush returns the error
	}

	if err := w.Flush(); err != nil {
		return fmt.Errorf("print: %w", err)
	}
	return nil
}

func (t *Table) appendLine(line []byte, row []string) []byte {
	for i, cell := range row {
		line = append(line, cell...)
		if i == len(row)-1 {
			break
		}

		for range t.widths[i] + columnGap - utf8.RuneCountInString(cell) {
			line = append(line, ' ')
		}
	}
	return append(line, '\n')
}
