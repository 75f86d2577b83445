package loadgen

import (
	"cmp"
	"context"
	"maps"
	"reflect"
	"slices"
	"time"

	"github.com/rollcall/rollcall/internal/loadgen/driver"
)

// The figures of a result come from package driver.
type (
	Latency  = driver.Latency
	Bin      = driver.Bin
	OpenLoop = driver.OpenLoop
)

// tally counts what one worker did in one phase.
type tally struct {
	*driver.Tally

	lost int64 // leases that ended while the run renewed them
	late int64 // lost leases whose single heartbeat came after their TTL, so that the cluster had to end them
}

// tallies are the tallies of all connections that do the same job.
type tallies []*tally

// add returns a new tally of the set. It must not be called while counts may be.
func (ts *tallies) add() *tally {
	t := &tally{Tally: driver.NewTally()}
	*ts = append(*ts, t)
	return t
}

// counts adds up the counters. The connections may still be working.
func (ts tallies) counts() (done, failed int64) {
	for _, t := range ts {
		done += t.Done.Load()
		failed += t.Failed.Load()
	}
	return done, failed
}

// sum adds up sets of tallies whose connections have finished.
func sum(sets ...tallies) *tally {
	all := &tally{Tally: driver.NewTally()}
	for _, t := range slices.Concat(sets...) {
		all.Merge(t.Tally)
		all.lost += t.lost
		all.late += t.late
	}
	return all
}

// figures returns the acknowledged operations, their rate, and the latency of the requests.
func (t *tally) figures(took time.Duration) (done int64, perSecond float64, latency Latency) {
	return t.Done.Load(), driver.PerSecond(t.Done.Load(), took), driver.LatencyOf(t.Latency)
}

// checkProgress returns an error if a run that was not interrupted has done nothing.
func checkProgress(verb string, done int64, interrupted bool, codes map[string]int64) error {
	return check(done > 0 || interrupted, "nothing was %s; errors by code: %v", verb, codes)
}

// maxRuns is the highest number of runs whose medians are reported.
const maxRuns = 100

// repeatable is a result type that can also hold the results of several runs.
type repeatable[R any] interface {
	*R
	Failed() error
	setRuns([]R)
}

// repeatRuns runs a scenario n times and returns the medians, together with the result of
// each run. It ends early after a run that failed or was interrupted, so only the last run
// can have failed.
func repeatRuns[R any, P repeatable[R]](ctx context.Context, n int, run func() (P, error)) (P, error) {
	var runs []R
	for {
		r, err := run()
		if err != nil || n == 1 {
			return r, err
		}
		if runs = append(runs, *r); len(runs) == n || r.Failed() != nil || ctx.Err() != nil {
			*r = medians(runs)
			r.setRuns(runs)
			return r, nil
		}
	}
}

// summarize returns the medians of at least one run, and the runs if there are several.
func summarize[R any](runs []R) (R, []R) {
	if len(runs) == 1 {
		return medians(runs), nil
	}
	return medians(runs), runs
}

// medianOf returns the median, or the lower of the two values in the middle. There must
// be at least one value. It sorts the values.
func medianOf[N cmp.Ordered](values []N) N {
	slices.Sort(values)
	return values[(len(values)-1)/2]
}

// medians returns a result that holds, for each figure, the median of several runs.
// There must be at least one run.
//
//   - Of an even number of values it takes the lower of the two in the middle, so that
//     every figure was really measured.
//   - If some runs lack a figure, it is the median of the others. A count that is missing
//     from a map is 0.
//   - Slices are combined index by index if all have the same length. Otherwise the first
//     run's slice is taken. Distributions are added up.
//   - A bool is true if it is true in any run. A string is the first that is not empty, so
//     that an error of any run is reported.
func medians[T any](runs []T) (out T) {
	setMedian(reflect.ValueOf(&out).Elem(), collect(runs, func(run T) reflect.Value { return reflect.ValueOf(run) }))
	return out
}

func setMedian(out reflect.Value, runs []reflect.Value) {
	switch out.Kind() {
	case reflect.Float64:
		out.SetFloat(medianOf(collect(runs, reflect.Value.Float)))
	case reflect.Int, reflect.Int64:
		out.SetInt(medianOf(collect(runs, reflect.Value.Int)))
	case reflect.Bool:
		out.SetBool(slices.ContainsFunc(runs, reflect.Value.Bool))
	case reflect.String:
		out.SetString(cmp.Or(collect(runs, reflect.Value.String)...))
	case reflect.Struct:
		for i := range out.NumField() {
			if out.Type().Field(i).IsExported() {
				setMedian(out.Field(i), collect(runs, func(v reflect.Value) reflect.Value { return v.Field(i) }))
			}
		}
	case reflect.Pointer:
		if present := slices.DeleteFunc(runs, reflect.Value.IsNil); len(present) > 0 {
			out.Set(reflect.New(out.Type().Elem()))
			setMedian(out.Elem(), collect(present, reflect.Value.Elem))
		}
	case reflect.Slice:
		setMedianSlice(out, runs)
	case reflect.Map:
		out.Set(reflect.ValueOf(medianCounts(collect(runs, valueAs[map[string]int64]))))
	default:
		out.Set(runs[0])
	}
}

func setMedianSlice(out reflect.Value, runs []reflect.Value) {
	switch n := runs[0].Len(); {
	case out.Type() == reflect.TypeFor[[]Bin]():
		out.Set(reflect.ValueOf(sumBins(collect(runs, valueAs[[]Bin]))))
	case slices.ContainsFunc(runs, func(v reflect.Value) bool { return v.Len() != n }):
		out.Set(runs[0])
	default:
		out.Set(reflect.MakeSlice(out.Type(), n, n))
		for i := range n {
			setMedian(out.Index(i), collect(runs, func(v reflect.Value) reflect.Value { return v.Index(i) }))
		}
	}
}

func medianCounts(runs []map[string]int64) map[string]int64 {
	out := make(map[string]int64)
	for _, run := range runs {
		for code := range run {
			out[code] = medianOf(collect(runs, func(counts map[string]int64) int64 { return counts[code] }))
		}
	}
	return out
}

func sumBins(runs [][]Bin) []Bin {
	counts := make(map[float64]int64)
	for _, b := range slices.Concat(runs...) {
		counts[b.UpToMS] += b.Count
	}
	return collect(slices.Sorted(maps.Keys(counts)), func(upTo float64) Bin { return Bin{UpToMS: upTo, Count: counts[upTo]} })
}

func valueAs[T any](v reflect.Value) T { return v.Interface().(T) }

// collect returns f of each item.
func collect[T, U any](items []T, f func(T) U) []U {
	out := make([]U, len(items))
	for i, item := range items {
		out[i] = f(item)
	}
	return out
}
