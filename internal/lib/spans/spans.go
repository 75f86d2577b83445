// Package spans computes with sets of periods.
package spans

import (
	"cmp"
	"slices"
)

// Span is the period from From up to To, in Unix milliseconds.
type Span struct {
	From int64  `json:"from"`
	To   int64  `json:"to,omitempty"`
	ID   uint64 `json:"-"` // for the caller; a merged span has that of its earliest part
}

// Merge sorts a list in place, and joins the spans that overlap or touch. It leaves out empty ones.
func Merge(list []Span) (merged []Span) {
	slices.SortFunc(list, func(a, b Span) int { return cmp.Or(cmp.Compare(a.From, b.From), cmp.Compare(a.ID, b.ID)) })

	for _, s := range list {
		switch last := len(merged) - 1; {
		case s.To <= s.From:
		case last >= 0 && s.From <= merged[last].To:
			merged[last].To = max(merged[last].To, s.To)
		default:
			merged = append(merged, s)
		}
	}
	return merged
}

// Clip returns the parts of the spans that lie within a period.
func Clip(list []Span, from, to int64) (parts []Span) {
	for _, s := range list {
		if s.From, s.To = max(s.From, from), min(s.To, to); s.From < s.To {
			parts = append(parts, s)
		}
	}
	return parts
}

// Subtract returns the parts of a list that no hole covers. Both lists must be merged.
func Subtract(list, holes []Span) (parts []Span) {
	for _, s := range list {
		for _, hole := range Clip(holes, s.From, s.To) {
			parts, s.From = append(parts, Span{s.From, hole.From, s.ID}), hole.To
		}
		parts = append(parts, s)
	}
	return Merge(parts)
}

// Length returns how much of a period a merged list covers.
func Length(list []Span, from, to int64) (ms int64) {
	for _, s := range list {
		ms += max(0, min(s.To, to)-max(s.From, from))
	}
	return ms
}
