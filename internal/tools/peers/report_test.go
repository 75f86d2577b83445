package main

import (
	"errors"
	"flag"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
)

var update = flag.Bool("update", false, "write the golden files again")

// someResults returns invented workloads and figures.
func someResults() ([]*workload, results) {
	first := &workload{
		name: "first", title: "First", about: "What is done.", columns: rateColumns(),
		entries: []*entry{
			{peer: rollcallPeer, label: "rollcall, one way", library: handWritten, means: "on the disks of a majority"},
			{peer: etcdPeer, label: "etcd, another", library: etcdClient, means: "in memory"},
			{peer: redisPeer, label: "Redis, that failed", library: handWritten},
		},
		ratios: []ratio{
			{work: "rates & more", ours: "rollcall, one way", theirs: "etcd, another", peer: "etcd", unit: "/s"},
			{work: "unknown", ours: "rollcall, one way", theirs: "Redis, that failed"},
			{work: "p99", ours: "rollcall, one way", theirs: "etcd, another", peer: "etcd", column: 2, lowerWins: true},
		},
	}
	first.addBaseline("old", "")
	return []*workload{first, {name: "none", title: "Nobody did this"}}, results{"first": {
		Run: "some day", Machine: "none", Servers: []string{"rollcall 1", "etcd 2.3.4"}, Libraries: map[library]string{etcdClient: "5.6.7"},
		Samples: map[string][]sample{
			"rollcall, one way": {{70_123, 1.26, 9.96, 31.4}, {69_000, 1.3, 11, 30}, {81_456, 0.012, 10, 32}},
			"etcd, another":     {{999.4, 512, 2, unknown}, {1000.4, 514, 3, unknown}},
			"baseline, one way": {{500, 1, 5, 1}, {500, 1, 5, 1}, {500, 1, 5, 1}},
		},
	}}
}

func TestTablesAndChart(t *testing.T) {
	workloads, rs := someResults()
	for name, got := range map[string]string{"table.md": rs.summary(workloads), "chart.svg": drawChart(rs.compare(workloads))} {
		golden := filepath.Join("testdata", name)
		if *update {
			if err := os.WriteFile(golden, []byte(got), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if got != readFile(t, golden) {
			t.Errorf("%s differs (-update writes it again):\n%s", golden, got)
		}
	}
}

func TestNoiseIsLevelAndNoFigureCountsTwice(t *testing.T) {
	w := &workload{name: "w", columns: []column{{format: formatCount}}}
	r := &result{Samples: map[string][]sample{}}
	for label, figure := range map[string]float64{"a": 119, "b": 100, "c": 84, "d": 100, "e": 121, "f": 100, "g": 83, "h": 100, "i": 5, "j": 0} {
		w.entries = append(w.entries, &entry{label: label})
		r.Samples[label] = []sample{{figure}}
	}
	w.ratios = []ratio{
		{ours: "a", theirs: "b"},
		{ours: "c", theirs: "d"},
		{ours: "e", theirs: "f"},
		{ours: "e", theirs: "h"},
		{ours: "g", theirs: "f"},
		{ours: "i", theirs: "j", lowerWins: true},
		{ours: "i", theirs: "j"}, // a peer with a rate of 0 has failed
	}
	rows := results{w.name: r}.compare([]*workload{w})

	var got []string
	for _, c := range rows {
		got = append(got, c.describeRatio(c.rollcall))
	}
	if want := []string{"1.19× level", "0.84× level", "1.21×", "(1.21×)", "(0.83×)", "0.00×"}; !slices.Equal(got, want) {
		t.Errorf("got the ratios %q, want %q", got, want)
	}

	chart := drawChart(rows)
	for text, want := range map[string]int{
		"ahead in 1 comparisons, level in 2 and behind in 1": 1,
		`<rect class="ahead"`:                                1, `<rect class="level"`: 2, `<rect class="behind"`: 1, "NaN": 0, "Inf": 0,
	} {
		if got := strings.Count(chart, text); got != want {
			t.Errorf("the chart has %q %d times, want %d", text, got, want)
		}
	}
}

func TestRatiosOfLookupsNameTheMeasuredConsul(t *testing.T) {
	w := lookupWorkload()
	r := &result{Servers: []string{"rollcall 1.2.3", "Consul 1.22.4"}, Samples: map[string][]sample{}}
	for _, e := range w.entries {
		r.Samples[e.label] = []sample{{100}}
	}

	rows := results{w.name: r}.compare([]*workload{w})
	for _, text := range []string{ratioTable(rows), drawChart(rows)} {
		if strings.Count(text, "Consul 1.22") != len(w.ratios) {
			t.Errorf("a ratio lacks Consul's version:\n%s", text)
		}
	}
}

func readFile(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}

func TestMedian(t *testing.T) {
	for _, c := range []struct {
		sorted []float64
		want   string
	}{
		{nil, "-"},
		{[]float64{3}, "3.0 s (one run)"},
		{[]float64{1, 4, 9}, "4.0 s (1.0 s; 9.0 s)"},
		{[]float64{1, 4, 5, 9}, "4.5 s (1.0 s; 9.0 s)"},
	} {
		if got := formatCell(c.sorted, column{format: formatSeconds}, true); got != c.want {
			t.Errorf("cell of %v = %s, want %s", c.sorted, got, c.want)
		}
	}
}

const docs = "../../../docs/internals"

// copyPage copies the real page, and returns options that write the copy.
func copyPage(t *testing.T) options {
	dir := t.TempDir()
	o := options{write: filepath.Join(dir, "internals", "benchmarks.md"), results: filepath.Join(dir, "results.json")}
	err := errors.Join(os.Mkdir(filepath.Dir(o.write), 0o700), os.WriteFile(o.write, []byte(readFile(t, docs+"/benchmarks.md")), 0o644), os.Mkdir(filepath.Join(dir, "images"), 0o700))
	if err != nil {
		t.Fatal(err)
	}
	return o
}

func TestRunUpdatesOnlyItsOwnRows(t *testing.T) {
	o := copyPage(t)
	slow := o
	slow.syncDelay = time.Millisecond
	took := func(ms float64) *result {
		return &result{Samples: map[string][]sample{"rollcall": {{ms, unknown}}, "etcd": {{900}}, "Redis": {{900}}, "baseline": {{1}}}}
	}
	if err := errors.Join(save(o, "failover", took(100)), save(o, "storm", took(200)), save(o, "failover", took(300)), save(slow, "failover", took(400))); err != nil {
		t.Fatal(err)
	}
	pages := readFile(t, o.write) + readFile(t, figuresPath(o.results))
	for text, want := range map[string]bool{
		"| 100 ms | etcd: 900 ms |": false, "| 200 ms | Redis*: 900 ms | 4.50× |": true, "| 300 ms | etcd: 900 ms | 3.00× |": true,
		"| 400 ms | etcd: 900 ms |": true, "| rollcall | 200 ms (one run) | - |": true, "| baseline": false,
	} {
		if strings.Contains(pages, text) != want {
			t.Errorf("the pages have %q: %v, want %v", text, !want, want)
		}
	}
	if !took(1).isComplete("failover") || took(1).isComplete("memory") {
		t.Error("a result is complete if and only if it has every entry of its workload")
	}
	if err := replaceSections(o.write, map[string]string{"absent": ""}); !errors.Is(err, errMarkers) {
		t.Errorf("a section without markers: %v", err)
	}
}
