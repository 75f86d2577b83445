package main

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// result holds the samples of one workload. All come from one run, because the speed of a
// machine drifts between runs.
type result struct {
	Run       string              `json:"run"`
	Machine   string              `json:"machine"`
	Servers   []string            `json:"servers"`
	Libraries map[library]string  `json:"libraries,omitempty"` // versions of the peers' clients
	Steal     int                 `json:"steal"`               // the highest steal time of a measurement, in percent
	Samples   map[string][]sample `json:"samples"`             // by the label of the entry, one for each round
}

// isComplete reports whether every system of a workload has a figure.
func (r *result) isComplete(name string) bool {
	w := workloads()[slices.Index(workloadNames(), name)]
	return !slices.ContainsFunc(w.entries, func(e *entry) bool { return len(r.Samples[e.label]) == 0 })
}

// results holds results by the name of their workload.
type results map[string]*result

// figures returns one column of an entry over all rounds, sorted.
func (rs results) figures(w *workload, label string, column int) (sorted []float64) {
	if r := rs[w.name]; r != nil {
		for _, s := range r.Samples[label] {
			if column < len(s) { // saved samples may be older than the column
				sorted = append(sorted, s[column])
			}
		}
	}
	slices.Sort(sorted)
	return sorted
}

// MarshalJSON writes five digits of each figure, and null for one that is unknown.
func (s sample) MarshalJSON() ([]byte, error) {
	figures := make([]string, len(s))
	for i, v := range s {
		if figures[i] = strconv.FormatFloat(v, 'g', 5, 64); math.IsNaN(v) || math.IsInf(v, 0) {
			figures[i] = "null"
		}
	}
	return []byte("[" + strings.Join(figures, ",") + "]"), nil
}

// UnmarshalJSON reads null as unknown.
func (s *sample) UnmarshalJSON(text []byte) error {
	var figures []*float64
	err := json.Unmarshal(text, &figures)
	*s = slices.Repeat(sample{unknown}, len(figures))
	for i, v := range figures {
		if v != nil {
			(*s)[i] = *v
		}
	}
	return err
}

// archive is the file behind the page: the latest result of each workload.
type archive struct {
	Plain    results `json:"plain"`
	SlowDisk results `json:"slow_disk"` // measured with --sync-delay
}

func loadArchive(path string) (*archive, error) {
	a := &archive{make(results), make(results)}
	text, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(text, a)
	}
	if err != nil && !errors.Is(err, os.ErrNotExist) {
		return nil, fmt.Errorf("read %s: %w", path, err)
	}
	return a, nil
}

// resultsFor returns the results that a run with these options updates.
func (a *archive) resultsFor(o options) results {
	if o.syncDelay > 0 {
		return a.SlowDisk
	}
	return a.Plain
}

// breaksInSamples matches the line breaks of indented JSON within the samples of an entry.
var breaksInSamples = regexp.MustCompile(`\n\t{5,}|\n\t{4}(\])`)

// save replaces the result of one workload, and writes the page again.
func save(o options, name string, r *result) error {
	a, err := loadArchive(o.results)
	if err != nil {
		return err
	}
	a.resultsFor(o)[name] = r
	text, err := json.MarshalIndent(a, "", "\t")
	if err != nil {
		return err
	}
	if err := os.WriteFile(o.results, append(breaksInSamples.ReplaceAll(text, []byte("$1")), '\n'), 0o644); err != nil {
		return err
	}
	return showSaved(o, nil, io.Discard) // the page shows the figures as the file has rounded them
}

// showSaved prints the saved results, and writes the page and the file of all figures from them.
func showSaved(o options, selected []*workload, out io.Writer) error {
	a, err := loadArchive(o.results)
	if err != nil {
		return err
	}
	fmt.Fprint(out, a.resultsFor(o).summary(selected))
	if o.write == "" {
		return nil
	}
	return errors.Join(a.writePage(o.write), a.writeFigures(figuresPath(o.results)))
}

// figuresPath returns the path of the Markdown file beside the saved results.
func figuresPath(results string) string {
	return strings.TrimSuffix(results, ".json") + ".md"
}

const figuresHead = `# All figures of the comparison

` + "`make bench-peers`" + ` generates this file from the saved samples; do not edit it.
[Benchmarks](../../../docs/internals/benchmarks.md#the-same-work-against-others) has the method.

`

// writeFigures writes the table of every workload, without the baseline.
func (a *archive) writeFigures(path string) error {
	return os.WriteFile(path, []byte(figuresHead+a.Plain.details(workloads())+"\n## With a slower disk\n\n"+a.SlowDisk.facts(workloads())), 0o644)
}

// chartPath is the path of the chart, relative to the page.
const chartPath = "../images/ratios.svg"

// writePage writes the chart and all generated sections of the page. They leave out the
// baseline.
func (a *archive) writePage(page string) error {
	all := workloads()
	rows := a.Plain.compare(all)
	err := replaceSections(page, map[string]string{
		"ratios":    fmt.Sprintf("![%s](%s)\n\n%s", describeChart(rows), chartPath, ratioTable(rows)),
		"slow-disk": ratioTable(a.SlowDisk.compare(all)),
	})
	if err != nil {
		return err
	}
	return os.WriteFile(filepath.Join(filepath.Dir(page), chartPath), []byte(drawChart(rows)), 0o644)
}
