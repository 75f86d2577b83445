package loadgen

import (
	"bytes"
	"encoding/json"
	"net/http"
	"reflect"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

func TestOpenLoopInEveryMode(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, mode := range []string{ModeSingle, ModeBatch, ModeSession} {
			cluster := &fakeSessions{fakeCluster: newFakeCluster()}
			got, err := Run(t.Context(), Config{
				Target: Target{Endpoints: []string{serve(t, cluster)}}, Mode: mode, Leases: 40, Workers: 4, Batch: 10, Pipeline: 5,
				Duration: 300 * time.Millisecond, Rate: 200,
			})
			if err != nil || got.OpenLoop == nil {
				t.Fatalf("%s: %+v, %v", mode, got, err)
			}
			o := got.OpenLoop
			if sent := got.Requests + got.ErrorCodes["overloaded"]; sent+o.Unsent != 60 || o.OfferedPerS != 200 || o.AchievedPerS <= 0 || o.AchievedPerS > 210 {
				t.Errorf("%s: %d requests sent, open loop %+v, errors %v", mode, sent, o, got.ErrorCodes)
			}
			if mode == ModeBatch && got.Renewals != 10*got.Requests || got.Renewals != cluster.renewals {
				t.Errorf("%s: %d renewals in %d requests; the cluster saw %d", mode, got.Renewals, got.Requests, cluster.renewals)
			}
			checkLatency(t, got)
		}
	})
}

// All requests that were due during the stall wait. There is time to send them before
// the end of the run, so that none is left out.
func TestStallShowsInOpenLoopLatency(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, mode := range []string{ModeSingle, ModeSession} {
			cluster := &fakeSessions{fakeCluster: newFakeCluster()}
			stalled := false
			stall := func() {
				if !stalled && cluster.renewals == 10 {
					stalled = true
					time.Sleep(500 * time.Millisecond)
				}
			}
			cluster.refuse = func(*http.Request) *wire.Problem { stall(); return nil }
			cluster.before = stall
			got, err := Run(t.Context(), Config{
				Target: Target{Endpoints: []string{serve(t, cluster)}}, Mode: mode, Leases: 20, Workers: 1, Duration: 2 * time.Second, Rate: 200,
			})
			if err != nil || !stalled {
				t.Fatal(err, stalled)
			}
			if got.Latency.P90 < 50 || got.OpenLoop.Waited < 30 {
				t.Errorf("%s: latency %+v, open loop %+v", mode, got.Latency, got.OpenLoop)
			}
		}
	})
}

func TestResultHoldsMediansOfRuns(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		cluster := newFakeCluster()
		got, err := Run(t.Context(), Config{
			Target: Target{Endpoints: []string{serve(t, cluster)}}, Leases: 20, Workers: 2, Duration: 300 * time.Millisecond, Runs: 3,
		})
		if err != nil || len(got.Runs) != 3 || len(cluster.seqs) != 0 {
			t.Fatalf("result %+v, %v, %d leases left", got, err, len(cluster.seqs))
		}
		sum, requests := int64(0), int64(0)
		for _, one := range got.Runs {
			sum += one.Renewals
			if one.Usage.Nodes[0].Error != "" || one.Seconds < 0.05 {
				t.Errorf("run %+v", one)
			}
		}
		for _, b := range got.Distribution {
			requests += b.Count
		}
		if sum != cluster.renewals || requests != sum || got.Renewals != medians(got.Runs).Renewals {
			t.Errorf("%d renewals in all runs, %d in the distribution, median %d; the cluster saw %d", sum, requests, got.Renewals, cluster.renewals)
		}
	})
}

func TestEndedLeasesAreLeftOutOfTheNextRun(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		for _, mode := range []string{ModeSingle, ModeSession} {
			cluster := &fakeSessions{fakeCluster: newFakeCluster()}
			cut := false
			drop := func() { // when the renewals begin, all leases but ten have ended
				for epoch := range cluster.seqs {
					if cluster.renewals > 0 && !cut && epoch > 10 {
						delete(cluster.seqs, epoch)
					}
				}
				cut = cut || cluster.renewals > 0
			}
			cluster.before = drop
			cluster.refuse = func(*http.Request) *wire.Problem { drop(); return nil }
			got, err := Run(t.Context(), Config{
				Target: Target{Endpoints: []string{serve(t, cluster)}}, Mode: mode, Leases: 40, Workers: 2, Pipeline: 2, Duration: 300 * time.Millisecond, Runs: 2,
			})
			if err != nil || len(got.Runs) != 2 {
				t.Fatalf("result %+v, %v", got, err)
			}
			if first, second := got.Runs[0], got.Runs[1]; first.LeasesLost != 30 || second.LeasesLost != 0 || second.Renewals == 0 {
				t.Errorf("%s: lost %d and %d, renewed %d", mode, first.LeasesLost, second.LeasesLost, second.Renewals)
			}
		}
	})
}

const someResults = `{"mode":"single","seconds":9.5,"latency_ms":{"p50":1,"deep":{"er":2}},"nodes":[{"cpu":1,"list":[1]},[]],"interrupted":false}`

func TestResultsAreRead(t *testing.T) {
	got, err := ReadResults(strings.NewReader(someResults + "\n" + someResults))
	if err != nil || got.Mode != "single" || got.Runs != 2 {
		t.Fatalf("results %+v, %v", got, err)
	}
	c, err := Compare(got, got)
	if err != nil || len(c.Figures) != 3 || len(c.Differ) != 0 {
		t.Fatalf("comparison %+v, %v", c, err)
	}
	for i, name := range []string{"seconds", "latency_ms.p50", "latency_ms.deep.er"} {
		if f := c.Figures[i]; f.Name != name || !f.Same() || !f.Overlap || *f.Percent != 0 {
			t.Errorf("figure %+v, want %s", f, name)
		}
	}
}

func TestRealResultIsRead(t *testing.T) {
	result := Result{Mode: ModeSingle, Leases: 7, Runs: []Renewed{{RenewalsPerS: 1}, {RenewalsPerS: 3}, {RenewalsPerS: 2}}}
	result.Renewed = medians(result.Runs)
	text, err := json.Marshal(result)
	if err != nil {
		t.Fatal(err)
	}
	got, err := ReadResults(bytes.NewReader(text))
	if err != nil || got.Runs != 3 {
		t.Fatalf("results %+v, %v", got, err)
	}
	if rate, leases := RangeOf(got.all["renewals_per_s"]), RangeOf(got.all["leases"]); *rate != (Range{2, 1, 3}) || *leases != (Range{7, 7, 7}) {
		t.Errorf("rate %+v, leases %+v", rate, leases)
	}
}

func TestInvalidResultsAreRefused(t *testing.T) {
	for want, text := range map[string]string{
		"no result of rollcall bench": "",
		"the start of an object":      "[]",
		"no mode":                     `{"seconds":1}`,
		"single and batch":            `{"mode":"single"}{"mode":"batch"}`,
		"unexpected EOF":              `{"mode":"single","runs":[{"seconds":1}`,
		"8 nested objects":            `{"mode":"single","a":` + strings.Repeat(`{"a":`, 9) + "1" + strings.Repeat("}", 10),
		"invalid character":           `{"mode":"single",}`,
		"more than 16777216 bytes":    `{"mode":"single","x":"` + strings.Repeat("x", maxResults),
	} {
		if _, err := ReadResults(strings.NewReader(text)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v", want, err)
		}
	}
}

type someFigures struct {
	Name   string
	Rate   float64
	Inner  struct{ Count int64 }
	Told   *float64
	Nobody *float64
	Codes  map[string]int64
	List   []int64
	Uneven []string
	Early  bool
}

func TestEachFigureHasItsMedian(t *testing.T) {
	runs := []someFigures{
		{Name: "a", Rate: 3, Told: new(1.0), Codes: map[string]int64{"x": 5, "y": 1}, List: []int64{1, 9}, Uneven: []string{"a"}},
		{Name: "a", Rate: 1, Codes: map[string]int64{"x": 7}, List: []int64{2, 8}, Uneven: []string{"b", "c"}, Early: true},
		{Name: "a", Rate: 2, Told: new(3.0), Codes: map[string]int64{"x": 6}, List: []int64{3, 7}, Uneven: []string{"d"}},
	}
	for i := range runs {
		runs[i].Inner.Count = int64(10 * i)
	}
	want := someFigures{
		Name: "a", Rate: 2, Told: new(1.0), Codes: map[string]int64{"x": 6, "y": 0}, List: []int64{2, 8}, Uneven: []string{"a"}, Early: true,
	}
	want.Inner.Count = 10
	if got := medians(runs); !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
	if got := medians(runs[:1]); !reflect.DeepEqual(got, runs[0]) {
		t.Errorf("of one: %+v, want %+v", got, runs[0])
	}
}

func TestMedianOfAnEvenNumberIsTheLowerOne(t *testing.T) {
	runs := make([]someFigures, 4)
	for i, rate := range []float64{40, 10, 30, 20} {
		runs[i].Rate = rate
	}
	if got := medians(runs).Rate; got != 20 {
		t.Errorf("got %v", got)
	}
}

func TestErrorOfAnyRunIsReported(t *testing.T) {
	runs := make([]Usage, 3)
	for i := range runs {
		runs[i].Nodes = []NodeUsage{{Endpoint: "n1"}}
	}
	runs[1].Nodes[0].Error = errRestarted.Error()
	if got := medians(runs).Nodes[0]; got.Endpoint != "n1" || got.Error != errRestarted.Error() {
		t.Errorf("got %+v", got)
	}
}
