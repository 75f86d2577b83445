package status

import (
	"fmt"
	"io"
	"slices"
	"strconv"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

// availabilityTable prints a report for people.
type availabilityTable struct {
	report *wire.AvailabilityReport
	zone   *time.Location
	place  string // the chosen namespaces, for the heading

	withNS, wide bool
}

type availabilityColumn struct {
	heading string
	cell    func(*wire.ThingAvailability) string
}

func (a *availabilityTable) print(w io.Writer) error {
	heading := fmt.Sprintf("Availability in %s, from %s to %s", a.place, a.format(a.report.Since), a.format(a.report.Until))
	if len(a.report.Things) == 0 {
		return render.PrintText(w, joinLines([]string{heading, "No service, machine or job is known for that range."}))
	}
	if err := render.PrintText(w, joinLines([]string{heading, ""})); err != nil {
		return err
	}

	columns := a.columns()
	cells := make([]string, len(columns))
	for i, column := range columns {
		cells[i] = column.heading
	}

	table := render.NewTable(w, cells...)
	for row := range a.report.Things {
		for i, column := range columns {
			cells[i] = column.cell(&a.report.Things[row])
		}
		table.AddRow(cells...)
	}
	return table.Print()
}

func (a *availabilityTable) columns() (columns []availabilityColumn) {
	type row = wire.ThingAvailability
	add := func(heading string, cell func(*row) string) {
		columns = append(columns, availabilityColumn{heading, cell})
	}

	if a.withNS {
		add("NS", func(t *row) string { return t.NS })
	}
	add("KIND", func(t *row) string { return t.Kind })
	add("NAME", func(t *row) string { return t.Name })
	add("AVAILABLE", percentCell)
	add("OUTAGES", outagesCell)
	add("DOWN", func(t *row) string { return spanCell(t.DownMS) })
	add("LONGEST", func(t *row) string { return spanCell(t.LongestMS) })
	add("SILENCED", func(t *row) string { return spanCell(t.SilencedMS) })
	add("UNKNOWN", func(t *row) string { return spanCell(t.UnknownMS) })
	add("EXCUSED", func(t *row) string { return spanCell(t.ExcusedMS) })

	if a.wide {
		add("OBSERVED", func(t *row) string { return spanCell(t.ObservedMS) })
		add("WATCHED", func(t *row) string { return strconv.FormatBool(t.Watched) })
	}
	if slices.ContainsFunc(a.report.Things, func(t row) bool { return t.Kind == thing.Job }) {
		add("RUNS", a.runsCell)
	}
	return columns
}

func (a *availabilityTable) format(t wire.Time) string { return words.Time(t.Time().In(a.zone)) }

func percentCell(t *wire.ThingAvailability) string {
	if t.Percent == nil {
		return ""
	}
	return fmt.Sprintf("%7.3f%%", *t.Percent)
}

// outagesCell is empty if no time counts, because 0 would claim that there was no outage.
func outagesCell(t *wire.ThingAvailability) string {
	if t.Percent == nil {
		return ""
	}
	return strconv.Itoa(t.Outages)
}

func spanCell(ms int64) string {
	switch {
	case ms == 0:
		return ""
	case ms < time.Second.Milliseconds():
		return "<1s"
	}
	return span(ms)
}

func (a *availabilityTable) runsCell(t *wire.ThingAvailability) string {
	switch {
	case t.Kind != thing.Job:
		return ""
	case t.Runs == nil:
		return "unknown"
	}

	cell := fmt.Sprintf("%d good, %d bad", t.Runs.Good, t.Runs.Bad)
	if t.Runs.KnownSince != 0 {
		cell += " since " + t.Runs.KnownSince.Time().In(a.zone).Format(time.DateOnly)
	}
	return cell
}
