package bench

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/lib/textfile"
	"github.com/rollcall/rollcall/internal/loadgen"
)

func newCompareCmd() *cobra.Command {
	var out command.Output
	cmd := &cobra.Command{
		Use:   "compare OLD.json NEW.json",
		Short: "Compare two files with results of bench -o json",
		Long: "Compare two files with results of the same bench command; each file may hold several results. For each figure the\n" +
			"table has the median, by how much it changed, and whether the ranges of the runs overlap: then the change may be\n" +
			"chance. Figures that did not change are left out.",
		Example: "  rollcall bench renew --runs 5 -o json >old.json\n  rollcall bench compare old.json new.json",
		Args:    command.RequireArgs(2, 2, "OLD.json NEW.json"),
		RunE: func(cmd *cobra.Command, args []string) error {
			return compareFiles(cmd.OutOrStdout(), args[0], args[1], out.WantsJSON())
		},
	}
	out.AddFlags(cmd)
	return cmd
}

func compareFiles(w io.Writer, oldFile, newFile string, asJSON bool) error {
	before, err := readResults(oldFile)
	if err != nil {
		return err
	}
	after, err := readResults(newFile)
	if err != nil {
		return err
	}
	c, err := loadgen.Compare(before, after)
	if err != nil {
		return &exit.Error{Code: exit.Usage, Err: err}
	}
	return printResult(w, asJSON, c, printComparison)
}

func readResults(file string) (*loadgen.Results, error) {
	text, err := textfile.Read(file, textfile.MaxSize)
	if err != nil {
		return nil, err
	}
	r, err := loadgen.ReadResults(bytes.NewReader(text))
	if err != nil {
		return nil, fmt.Errorf("read %s: %w", file, err)
	}
	return r, nil
}

func printComparison(p *report, c *loadgen.Comparison) {
	p.printf("%s: medians of %d and %d runs\n\n", render.Printable(c.Mode), c.OldRuns, c.NewRuns)
	var rows []row
	for _, f := range c.Figures {
		ranges := when(f.Old != nil && f.New != nil, cmp.Or(when(f.Overlap, "overlap"), "apart"))
		rows = append(rows, when(!f.Same(), row{f.Name, formatMedian(f.Old), formatMedian(f.New), formatFigure("%+.1f %%", f.Percent, 1), ranges}))
	}
	p.table(row{"FIGURE", "OLD", "NEW", "CHANGE", "RANGES"}, rows...)
	for _, s := range c.Differ {
		p.printf("the runs had different settings: %s was %s, is %s\n", render.Printable(s.Name), render.Printable(s.Old), render.Printable(s.New))
	}
}

// formatMedian formats a median with four significant digits, and with all digits
// before the decimal point.
func formatMedian(r *loadgen.Range) string {
	switch {
	case r == nil:
		return ""
	case r.Median >= 1000 || r.Median <= -1000:
		return num(r.Median)
	default:
		return strconv.FormatFloat(r.Median, 'g', 4, 64)
	}
}
