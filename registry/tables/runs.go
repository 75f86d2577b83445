package tables

import (
	"cmp"
	"encoding/binary"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/registry/record"
)

// The registry adds up the runs of jobs itself. So a count needs no condition, and concurrent pings do not conflict.
// These limits and the format are therefore rules of the state machine.
const (
	// MaxRunDays is how many days with runs a job keeps. That covers 90 days in any time zone.
	MaxRunDays = 92

	// MaxCountedJobs and MaxCountedJobsPerNS limit the jobs with counts. Jobs with a record may take as many
	// again, so that plain pings with changing ids cannot keep them out.
	MaxCountedJobs      = 20_000
	MaxCountedJobsPerNS = 4_000
)

// DayMS is the length of a UTC day in Unix time.
const DayMS = 24 * 60 * 60_000

// DayRuns has the runs of a job on one day. In a change, a negative number takes runs back.
type DayRuns struct {
	Day       int64 // since 1970, in UTC
	Good, Bad int64
}

// AppendDayRuns appends the encoding of a list. Each day is stored as its distance from the one before.
func AppendDayRuns(dst []byte, days []DayRuns) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(days)))

	var last int64
	for _, d := range days {
		dst = binary.AppendVarint(dst, d.Day-last)
		dst = binary.AppendVarint(dst, d.Good)
		dst = binary.AppendVarint(dst, d.Bad)
		last = d.Day
	}
	return dst
}

// ReadDayRuns reads what AppendDayRuns has appended.
func ReadDayRuns(r *record.Reader) []DayRuns {
	const smallestDay = 3

	var day int64
	return record.ReadList(r, smallestDay, func() DayRuns {
		day += r.Varint()
		return DayRuns{Day: day, Good: r.Varint(), Bad: r.Varint()}
	})
}

// RunHistory is a record of the table RunCounts.
type RunHistory struct {
	Since int64     // the wall time of the first count; 0 if there is no record
	Days  []DayRuns // newest first
}

// DecodeRunHistory returns the zero value for a value that is empty or damaged.
func DecodeRunHistory(value string) RunHistory {
	r := record.NewReader([]byte(value))
	h := RunHistory{Since: r.Varint(), Days: ReadDayRuns(&r)}
	if r.Failed() {
		return RunHistory{}
	}
	return h
}

func (h *RunHistory) encode() string {
	var buffer [512]byte
	return string(AppendDayRuns(binary.AppendVarint(buffer[:0], h.Since), h.Days))
}

// add applies a change. A run from before the first count cannot be taken back.
func (d *DayRuns) add(change DayRuns) {
	d.Good = max(0, d.Good+change.Good)
	d.Bad = max(0, d.Bad+change.Bad)
}

func (h *RunHistory) add(change DayRuns) {
	i, found := slices.BinarySearchFunc(h.Days, change.Day, func(d DayRuns, day int64) int { return cmp.Compare(day, d.Day) })
	if !found {
		h.Days = slices.Insert(h.Days, i, DayRuns{Day: change.Day})
	}

	h.Days[i].add(change)
	h.Days = h.Days[:min(len(h.Days), MaxRunDays)]
}

// addToNewestDay is RunHistory.add for an encoded history, whose other days it only copies. That is what most pings
// need. It returns false if the change is about another day.
func addToNewestDay(value string, change DayRuns) (_ string, ok bool) {
	var buffer [6 * binary.MaxVarintLen64]byte
	head := buffer[:copy(buffer[:], value)]

	r := record.NewReader(head)
	r.Varint()  // Since
	r.Uvarint() // the number of days
	newest := DayRuns{Day: r.Varint()}
	countsStart := len(head) - r.Len()

	newest.Good, newest.Bad = r.Varint(), r.Varint()
	countsEnd := len(head) - r.Len()
	if r.Failed() || newest.Day != change.Day {
		return "", false
	}

	newest.add(change)
	head = binary.AppendVarint(head[:countsStart], newest.Good)
	head = binary.AppendVarint(head, newest.Bad)
	return string(head) + value[countsEnd:], true
}

// RunsOf returns the daily counts of a job.
func (r *Reader) RunsOf(ns, id string) RunHistory {
	return DecodeRunHistory(r.Get(Key{Table: RunCounts, NS: ns, Name: id}))
}

// HasJobRecord reports whether an id has a record in the table Jobs.
func (r *Reader) HasJobRecord(ns, id string) bool {
	return r.Get(Key{Table: Jobs, NS: ns, Name: id}) != ""
}

// CountRuns changes the daily counts of a job at a wall time. A job beyond the limits gets none.
func (s *Store) CountRuns(ns, id string, wall int64, changes ...DayRuns) {
	// The names may share the memory of a lease.
	key := Key{Table: RunCounts, NS: strings.Clone(ns), Name: strings.Clone(id)}
	value := s.Get(key)
	if value == "" && !s.admitsCounts(ns, id) {
		return
	}

	for _, change := range changes {
		value = withRuns(value, wall, change)
	}
	s.Put(Record{Key: key, Value: value})
}

// withRuns returns an encoded history after a change at a wall time.
func withRuns(value string, wall int64, change DayRuns) string {
	if changed, ok := addToNewestDay(value, change); ok {
		return changed
	}

	h := DecodeRunHistory(value)
	h.Since = cmp.Or(h.Since, wall)
	h.add(change)
	return h.encode()
}

func (s *Store) admitsCounts(ns, id string) bool {
	t := s.tables[RunCounts]
	if t == nil {
		return true
	}

	share := 1
	if s.HasJobRecord(ns, id) {
		share = 2
	}
	return t.count < share*MaxCountedJobs && len(t.values[ns]) < share*MaxCountedJobsPerNS
}
