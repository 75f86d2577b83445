package status

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

// column is a column of a table of things.
type column struct {
	title string
	cell  func(*wire.Thing) string
}

var (
	namespaceColumn = column{"NAMESPACE", func(t *wire.Thing) string { return t.NS }}
	kindColumn      = column{"KIND", func(t *wire.Thing) string { return t.Kind }}
	nameColumn      = column{"NAME", func(t *wire.Thing) string { return t.Name }}
	stateColumn     = column{"STATE", stateOf}
	ageColumn       = column{"FOR", func(t *wire.Thing) string { return age(t.Since) }}
	reasonColumn    = column{"WHY", func(t *wire.Thing) string { return t.Reason }}
	serviceColumn   = column{"SERVICE", func(t *wire.Thing) string { return t.Service }}
	machineColumn   = column{"MACHINE", func(t *wire.Thing) string { return t.Machine }}
	addressColumn   = column{"ADDRESS", func(t *wire.Thing) string { return t.Address }}
	labelColumn     = column{"PROFILE NAME", func(t *wire.Thing) string { return t.Label }}
	mailColumn      = column{"MAIL", mailOf}
)

func mailOf(t *wire.Thing) string {
	if t.MailHidden && t.Waiting == 0 {
		return "hidden"
	}
	return number(t.Waiting)
}

func countColumn(title string) column {
	return column{title, func(t *wire.Thing) string { return strconv.Itoa(t.Count) }}
}

// kindColumns has the columns that only some kinds have.
var kindColumns = map[string][]column{
	thing.Machine:  {addressColumn},
	thing.Service:  {countColumn("HEALTHY")},
	thing.Instance: {serviceColumn, machineColumn, addressColumn},
	thing.Job:      {serviceColumn},
	thing.Lock:     {countColumn("HOLDERS"), {"WAITING", func(t *wire.Thing) string { return strconv.Itoa(t.Waiting) }}},
	thing.Device:   {serviceColumn, addressColumn, mailColumn},
	thing.Room:     {countColumn("PEOPLE")},
	thing.Person:   {labelColumn, countColumn("DEVICES"), mailColumn},
}

var wideColumns = []column{
	{"SINCE", func(t *wire.Thing) string { return render.Minute(t.Since) }},
	{"SEVERITY", func(t *wire.Thing) string { return t.Severity }},
	{"INCIDENT", func(t *wire.Thing) string { return number(t.Incident) }},
}

// columns returns the columns for the things of one kind, or of several if kind is "".
func (c *statusCommand) columns(kind string) (columns []column) {
	if c.everywhere {
		columns = append(columns, namespaceColumn)
	}
	if kind == "" {
		columns = append(columns, kindColumn)
	}
	columns = append(append(columns, nameColumn, stateColumn, ageColumn), kindColumns[kind]...)
	if c.WantsWide() {
		columns = append(columns, wideColumns...)
	}
	return append(columns, reasonColumn)
}

func titlesOf(columns []column) (row []string) {
	for _, col := range columns {
		row = append(row, col.title)
	}
	return row
}

func rowOf(columns []column, t *wire.Thing) (row []string) {
	for _, col := range columns {
		row = append(row, cmp.Or(col.cell(t), "-"))
	}
	return row
}

// list prints each page as it arrives, because there can be millions of things.
func (c *statusCommand) list(cmd *cobra.Command, r *command.Client, kind string) error {
	query := c.scope(kind)
	command.SetUnlessEmpty(query, "state", strings.Join(c.states, ","))
	first, cluster, err := c.firstPage(cmd.Context(), r, query)
	if err != nil {
		return err
	}

	var (
		out, columns = cmd.OutOrStdout(), c.columns(kind)
		table        grid
		listed       int
		trouble      bool
	)
	err = eachPage(cmd.Context(), r, query, first, func(page []wire.Thing) error {
		begins := listed == 0
		listed, trouble = listed+len(page), trouble || slices.ContainsFunc(page, needsAttention)

		switch {
		case len(page) == 0:
			return nil
		case c.WantsJSON():
			return printElements(out, page, begins)
		}
		return printRows(out, &table, columns, page, begins)
	})
	if err != nil {
		return err // the JSON stays unfinished, so that no script takes it for the whole list
	}

	v := newVerdict(cluster, trouble)
	if c.WantsJSON() {
		err = finishDocument(out, v, listed == 0)
	} else if listed == 0 {
		command.HintLine(cmd, "%s", c.explainEmptyList(kind))
	}
	if !c.everywhere {
		c.HintAtScope(cmd, r, listed, strings.Fields(kind)...)
	}
	warnWithoutQuorum(cmd.ErrOrStderr(), cluster)
	return cmp.Or(err, v.exitError())
}

func printRows(w io.Writer, table *grid, columns []column, page []wire.Thing, begins bool) error {
	var rows [][]string
	if begins {
		rows = append(rows, titlesOf(columns))
	}
	for i := range page {
		rows = append(rows, rowOf(columns, &page[i]))
	}
	return render.PrintText(w, joinLines(table.align(rows)))
}

const documentStart = `{"things":[`

// printElements prints a page as a part of the document's array.
func printElements(w io.Writer, page []wire.Thing, begins bool) error {
	before := ","
	if begins {
		before = documentStart
	}
	return render.PrintText(w, append([]byte(before), innerJSON(page)...))
}

func finishDocument(w io.Writer, v verdict, empty bool) error {
	before := ""
	if empty {
		before = documentStart
	}
	return render.PrintText(w, fmt.Appendf(nil, "%s],%s}\n", before, innerJSON(v)))
}

// innerJSON returns an array or an object without its brackets.
func innerJSON(v any) []byte {
	var b bytes.Buffer
	_ = render.PrintJSON(&b, v) // a Buffer does not fail
	return b.Bytes()[1 : b.Len()-len("]\n")]
}

func (c *statusCommand) explainEmptyList(kind string) string {
	what := cmp.Or(kind, "thing")
	switch {
	case len(c.states) > 0:
		return fmt.Sprintf("no %s in %s is %s", what, c.place(), strings.Join(c.states, " or "))
	case kind == thing.Node:
		return "no node has an incident in " + c.place() + "; rollcall cluster status lists all nodes"
	case kind == thing.Instance:
		return "no instance in " + c.place() + " lacks a service or has its own incident; rollcall status SERVICE lists those of a service"
	case kind == thing.Lock || kind == thing.Room:
		return fmt.Sprintf("no %s is in use in %s", kind, c.place())
	case !slices.Contains(everydayKinds, kind):
		return fmt.Sprintf("no %s has an incident in %s", kind, c.place())
	}
	return fmt.Sprintf("there are no %s in %s", thing.Plural(kind), c.place())
}

func warnWithoutQuorum(w io.Writer, cluster clusterState) {
	if !cluster.Quorum {
		fmt.Fprintf(w, "rollcall: no quorum, so this may be out of date: %s; rollcall doctor says more\n", printable(cluster.staleness()))
	}
}
