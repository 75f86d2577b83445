package statedb

import (
	"testing"

	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/record"
)

func TestTransactionEndsAtItsLimitOfPlaces(t *testing.T) {
	var offset byte
	toTenMailboxes := func(first byte) *Capture {
		c := new(Capture)
		offset++
		for i := range byte(10) {
			key := mail.BodyKey{7: first + i, 15: offset}
			c.Add(record.KindMessage, key[:], nil)
		}
		return c
	}
	part := toTenMailboxes(10)
	part.IsPart = true

	for name, c := range map[string]struct {
		second          *Capture
		maxPlaces, want int
	}{
		"no limit":           {second: toTenMailboxes(10), maxPlaces: 0, want: 4},
		"other mailboxes":    {second: toTenMailboxes(10), maxPlaces: 15, want: 2},
		"the same mailboxes": {second: toTenMailboxes(0), maxPlaces: 15, want: 4},
		"a part of history":  {second: part, maxPlaces: 15, want: 3},
	} {
		list := []*Capture{toTenMailboxes(0), c.second, toTenMailboxes(0), toTenMailboxes(0)}
		if got := batchLen(list, c.maxPlaces); got != c.want {
			t.Errorf("%s: got %d captures, want %d", name, got, c.want)
		}
	}
}
