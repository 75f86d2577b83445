package status

import (
	"iter"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
)

// named is an entry of a listing.
type named interface{ listedAs() string }

// listing is a list in the order of names. Snapshots share it, so it is replaced and never changed.
type listing[T named] []T

// edit sets or removes the entry of a name.
type edit[T named] struct {
	name   string
	entry  T
	listed bool // false removes the name
}

func (l listing[T]) search(name string) (int, bool) {
	return slices.BinarySearchFunc(l, name, func(entry T, name string) int { return strings.Compare(entry.listedAs(), name) })
}

func (l listing[T]) find(name string) (entry T, found bool) {
	if i, found := l.search(name); found {
		return l[i], true
	}
	return entry, false
}

func (l listing[T]) has(name string) bool {
	_, found := l.search(name)
	return found
}

// with returns the listing after some edits, whose names must differ.
func (l listing[T]) with(edits []edit[T]) listing[T] {
	edits = slices.DeleteFunc(edits, func(e edit[T]) bool { return !e.listed && !l.has(e.name) })
	if len(edits) == 0 {
		return l
	}
	slices.SortFunc(edits, func(a, b edit[T]) int { return strings.Compare(a.name, b.name) })

	next := make(listing[T], 0, len(l)+len(edits))
	for _, e := range edits {
		i, found := l.search(e.name)
		next = append(next, l[:i]...)
		if found {
			i++
		}
		l = l[i:]

		if e.listed {
			next = append(next, e.entry)
		}
	}
	return append(next, l...)
}

// listedThing is a service, a machine or a job.
type listedThing interface {
	named
	// thing returns it without regard to an incident of its own.
	thing(ns string) wire.Thing
}

// thingList reads a listing of any kind of thing.
type thingList interface {
	find(name string) (wire.Thing, bool)
	// after yields the things whose names come after one.
	after(name string) iter.Seq[*wire.Thing]
}

// thingsIn is the thingList of a listing.
type thingsIn[T listedThing] struct {
	ns      string
	entries listing[T]
}

func (l thingsIn[T]) find(name string) (wire.Thing, bool) {
	if entry, found := l.entries.find(name); found {
		return entry.thing(l.ns), true
	}
	return wire.Thing{}, false
}

func (l thingsIn[T]) after(name string) iter.Seq[*wire.Thing] {
	return func(yield func(*wire.Thing) bool) {
		var t wire.Thing
		start, _ := l.entries.search(name + "\x00")
		for _, entry := range l.entries[start:] {
			t = entry.thing(l.ns)
			if !yield(&t) {
				return
			}
		}
	}
}
