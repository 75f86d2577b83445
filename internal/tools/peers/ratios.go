package main

// ratio compares one column of two entries of a workload. It becomes a row of the table
// and a bar of the chart at the top of the page.
type ratio struct {
	work         string // names the row, in at most 45 characters
	ours, theirs string // labels of entries
	peer         string // names theirs in a word or two
	column       int
	unit         string // follows both figures, as "/s" does
	lowerWins    bool
}
