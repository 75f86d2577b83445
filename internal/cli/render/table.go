package render

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
)

// Table prints aligned columns. They are only two spaces apart, so that most
// tables fit a terminal of 80 columns. Control characters in cells are replaced,
// because clients choose the text.
type Table struct {
	w      *tabwriter.Writer
	hidden []bool // by column: left out, because the table is not wide
}

// NewTable returns a table that prints all its columns.
func NewTable(w io.Writer, columns ...string) *Table { return NewWideTable(w, true, columns...) }

// NewWideTable returns a table that leaves out its columns for epochs, revisions,
// offsets and meta unless wide is true. Rows have a cell for every column in any case.
func NewWideTable(w io.Writer, wide bool, columns ...string) *Table {
	t := &Table{w: newTabWriter(w), hidden: make([]bool, len(columns))}
	for i, name := range columns {
		t.hidden[i] = !wide && slices.Contains([]string{"EPOCH", "REVISION", "OFFSET", "LAST OFFSET", "META"}, name)
	}
	t.AddRow(columns...)
	return t
}

// NewExtendedTable returns a table whose extra columns follow the others only if wide is true. Rows have a cell for
// every column in any case.
func NewExtendedTable(w io.Writer, wide bool, columns []string, extra ...string) *Table {
	t := &Table{w: newTabWriter(w), hidden: append(make([]bool, len(columns)), slices.Repeat([]bool{!wide}, len(extra))...)}
	t.AddRow(slices.Concat(columns, extra)...)
	return t
}

func newTabWriter(w io.Writer) *tabwriter.Writer { return tabwriter.NewWriter(w, 0, 0, 2, ' ', 0) }

// AddRow adds a row; an empty cell is printed as "-".
func (t *Table) AddRow(cells ...string) {
	shown := make([]string, 0, len(cells))
	for i, c := range cells {
		if i < len(t.hidden) && t.hidden[i] {
			continue
		}
		if c == "" {
			c = "-"
		}
		shown = append(shown, Printable(c))
	}
	fmt.Fprintln(t.w, strings.Join(shown, "\t"))
}

// Print writes the table.
func (t *Table) Print() error {
	if err := t.w.Flush(); err != nil {
		return fmt.Errorf("print: %w", err)
	}
	return nil
}
