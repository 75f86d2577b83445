//go:build linux

package sizing_test

import (
	"math"
	"os"
	"strconv"
	"strings"
	"testing"
)

const sizingPage = "../../docs/operating/cluster.md"

// figuresOf returns the numbers in the table row of the sizing page that begins with name. They are
// the first word of each cell that begins with a number.
func figuresOf(tb testing.TB, name string, count int) []int {
	tb.Helper()
	page, err := os.ReadFile(sizingPage)
	check(tb, err)

	_, row, _ := strings.Cut(string(page), "\n| "+name)
	row, _, _ = strings.Cut(row, "\n")

	var figures []int
	for _, cell := range strings.Split(row, " | ")[1:] {
		word, _, _ := strings.Cut(cell, " ")
		if figure, err := strconv.Atoi(strings.ReplaceAll(word, ",", "")); err == nil {
			figures = append(figures, figure)
		}
	}

	if len(figures) != count {
		tb.Fatalf("the row %q of %s: got the figures %v, want %d", name, sizingPage, figures, count)
	}
	return figures
}

// wantWithinAThird fails if the manual's figure is off by more than a third of the measured one.
// A short run only shows that a benchmark works.
func wantWithinAThird(b *testing.B, measured float64, manual int, unit string) {
	b.Helper()
	b.ReportMetric(measured, unit)
	if !testing.Short() && math.Abs(float64(manual)-measured) > measured/3 {
		b.Errorf("%s says %d %s, want within a third of the measured %.0f", sizingPage, manual, unit, measured)
	}
}

// shortened returns a hundredth of count, rounded up, if tests are to be short.
func shortened(count int) int {
	if testing.Short() {
		return (count + 99) / 100
	}
	return count
}

// The benchmarks are too long for every change, but an edit of the page must not break them unnoticed.
func TestManualHasEveryFigure(t *testing.T) {
	for _, i := range installations {
		i.read(t)
	}
	for _, r := range records {
		r.read(t)
	}
}
