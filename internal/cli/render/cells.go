package render

import "golang.org/x/text/width"

// Cells returns how many columns of a terminal a text takes.
func Cells(text string) (cells int) {
	for _, r := range text {
		cells += cellsOf(r)
	}
	return cells
}

// RunesIn returns how many of the first runes of a text fit into a number of columns.
func RunesIn(text []rune, cells int) int {
	for i, r := range text {
		cells -= cellsOf(r)
		if cells < 0 {
			return i
		}
	}
	return len(text)
}

func cellsOf(r rune) int {
	if kind := width.LookupRune(r).Kind(); kind == width.EastAsianWide || kind == width.EastAsianFullwidth {
		return 2
	}
	return 1
}
