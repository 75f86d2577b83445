package ledger

import (
	"cmp"
	"encoding/json"
	"runtime"
	"sort"

	"github.com/rollcall/rollcall/internal/lib/sorting"
	"github.com/rollcall/rollcall/registry/tables"
)

// entry is a record with its decoded value. It never changes.
type entry[T any] struct {
	record
	value T
}

func byKey[T any](a, b *entry[T]) int {
	return cmp.Or(cmp.Compare(a.NS, b.NS), cmp.Compare(a.Name, b.Name))
}

func valuesOf[T any](entries []*entry[T]) []T {
	values := make([]T, len(entries))
	for i, e := range entries {
		values[i] = e.value
	}
	return values
}

// table follows a table of a replica, and decodes each record once.
type table[T any] struct {
	position tables.Position
	byKey    map[tables.Key]*entry[T]
	entries  []*entry[T] // sorted; never changed, only replaced

	unread  []record // written or deleted since the last decode; keys may be repeated
	isWhole bool     // unread has all records of the table instead
}

// delta is what has changed in a table. A record with a new value is in both lists.
type delta[T any] struct {
	removed, added []*entry[T]
}

func (d delta[T]) any() bool { return len(d.removed)+len(d.added) > 0 }

// read copies the records that have changed, and reports whether there is anything to decode. It runs under the
// replica's lock.
func (t *table[T]) read(r *tables.Reader, number uint8) bool {
	keys, next, complete := r.Changes(number, t.position)
	t.position = next
	t.isWhole = !complete

	if t.isWhole {
		t.unread = r.List(number)
		return true
	}
	for _, k := range keys {
		t.unread = append(t.unread, record{Key: k, Value: r.Get(k)})
	}
	return len(keys) > 0
}

// decode brings the entries up to date with the last read. It skips a record that it cannot decode.
func (t *table[T]) decode(compare func(a, b *entry[T]) int) (d delta[T]) {
	if t.isWhole {
		t.addDeletions()
	}
	if t.byKey == nil {
		t.byKey = map[tables.Key]*entry[T]{}
	}

	for _, r := range t.unread {
		old := t.byKey[r.Key]
		if old != nil && old.Value == r.Value {
			continue
		}

		if old != nil {
			delete(t.byKey, r.Key)
			d.removed = append(d.removed, old)
		}
		if e := decodeEntry[T](r); e != nil {
			t.byKey[r.Key] = e
			d.added = append(d.added, e)
		}
	}

	t.unread = nil
	t.entries = splice(t.entries, d.removed, d.added, compare)
	return d
}

// only returns the entry of a table that has at most one, or the zero value.
func (t *table[T]) only() entry[T] {
	if len(t.entries) == 0 {
		return entry[T]{}
	}
	return *t.entries[0]
}

// addDeletions turns a whole table in unread into changes.
func (t *table[T]) addDeletions() {
	exists := make(map[tables.Key]bool, len(t.unread))
	for _, r := range t.unread {
		exists[r.Key] = true
	}

	for _, e := range t.entries {
		if !exists[e.Key] {
			t.unread = append(t.unread, record{Key: e.Key})
		}
	}
}

// decodeEntry returns nil for a deletion, and for a record that it cannot decode.
func decodeEntry[T any](r record) *entry[T] {
	e := &entry[T]{record: r}
	if r.Value == "" || r.Value == "null" || json.Unmarshal([]byte(r.Value), &e.value) != nil {
		return nil
	}

	runtime.Gosched() // renewals go first
	return e
}

// splice returns a sorted list without some of its elements, and with some others. No two elements of a list may
// compare as equal. It sorts removed and added, and never changes the list. Most elements that stay are not compared.
func splice[E any](list, removed, added []*E, compare func(a, b *E) int) []*E {
	if len(removed)+len(added) == 0 {
		return list
	}
	sorting.Func(removed, compare)
	sorting.Func(added, compare)

	result := make([]*E, 0, len(list)-len(removed)+len(added))
	copyUpTo := func(e *E) {
		n := sort.Search(len(list), func(i int) bool { return compare(list[i], e) >= 0 })
		result = append(result, list[:n]...)
		list = list[n:]
	}

	for len(removed)+len(added) > 0 {
		if len(added) == 0 || len(removed) > 0 && compare(removed[0], added[0]) <= 0 {
			copyUpTo(removed[0])
			list, removed = list[1:], removed[1:]
		} else {
			copyUpTo(added[0])
			result, added = append(result, added[0]), added[1:]
		}
	}
	return append(result, list...)
}
