package loadgen

import (
	"errors"
	"strings"
)

// figure is a metric that a soak reads over and over.
type figure struct {
	name, metric string
	kind         figureKind
	slack        float64 // growth that is always allowed
}

// figureKind says whether a soak fails if a figure grows.
type figureKind byte

const (
	figureFree figureKind = iota // it may grow
	figureFlat                   // it must not grow under a constant load
	figureFile                   // it must not grow once the limits of what a node keeps are reached
)

// figures are the figures of a soak. The slack of files allows for their growth in
// steps: bbolt extends a file by 16 MiB.
var figures = []figure{
	{"goroutines", metricGoroutines, figureFlat, 50},
	{"open_files", metricFiles, figureFlat, 20},
	{"heap_in_use_bytes", metricHeapInUse, figureFlat, 16 << 20},
	{"resident_bytes", metricResident, figureFlat, 32 << 20},
	{"leases", metricLeases, figureFree, 0},
	{"raft_log_bytes", metricLog, figureFile, 32 << 20},
	{"state_bytes", metricImage, figureFile, 4 << 20},
}

// growthBounds say how much figures may grow. 0.3 stands for 30 %.
type growthBounds struct {
	flat  float64
	files float64 // 0: files may grow
}

// boundFor returns the bound for a kind of figure, or 0 if it may grow.
func (g growthBounds) boundFor(kind figureKind) float64 {
	return [...]float64{figureFlat: g.flat, figureFile: g.files}[kind]
}

// SoakNode holds the figures of one node.
type SoakNode struct {
	Endpoint    string   `json:"endpoint"`
	Figures     []Figure `json:"figures"`
	Missing     int      `json:"missing"`  // samples that could not be read
	Restarts    int      `json:"restarts"` // restarts of the node, after which its figures are not evaluated; must be 0
	Dead        bool     `json:"dead"`     // the node did not respond at the end
	Unevaluated []string `json:"unjudged"` // figures that must not grow, but have no sample in the first or the last third of the run
}

// Figure holds the medians of a figure in the first and the last third of a run.
type Figure struct {
	Name     string  `json:"name"`
	First    float64 `json:"first_third"`
	Last     float64 `json:"last_third"`
	Growth   float64 `json:"growth"` // relative to First; 0.1 stands for 10 %
	Flat     bool    `json:"flat"`   // the figure must not grow
	Exceeded bool    `json:"exceeded"`
}

// evaluateNode compares the figures in the samples of one node with the bounds.
func evaluateNode(endpoint string, samples []sample, bounds growthBounds) SoakNode {
	n := SoakNode{Endpoint: endpoint, Figures: []Figure{}, Unevaluated: []string{}}
	started := 0.0
	for _, one := range samples {
		n.Dead = one.err != nil
		if n.Dead {
			n.Missing++
			continue
		}
		if now := one.values[metricStart]; now != started {
			if started != 0 {
				n.Restarts++
			}
			started = now
		}
	}
	for _, f := range figures {
		bound := bounds.boundFor(f.kind)
		if got, ok := f.compareThirds(samples, bound); ok {
			got.Exceeded = got.Exceeded && n.Restarts == 0
			n.Figures = append(n.Figures, got)
		} else if bound > 0 && (n.Missing == len(samples) || len(f.values(samples)) > 0) {
			n.Unevaluated = append(n.Unevaluated, f.name) // a figure that the system never reports is no failure
		}
	}
	return n
}

// findFailure returns what is wrong with a node. A run that was interrupted may have
// too few samples to evaluate.
func (n *SoakNode) findFailure(interrupted bool) error {
	found := errors.Join(
		check(!n.Dead, "%s: did not respond at the end", n.Endpoint),
		check(n.Restarts == 0, "%s: was restarted %d times", n.Endpoint, n.Restarts),
		check(interrupted || len(n.Unevaluated) == 0, "%s: could not be evaluated: %s", n.Endpoint, strings.Join(n.Unevaluated, ", ")),
	)
	for _, f := range n.Figures {
		found = errors.Join(found, check(!f.Exceeded, "%s: %s grew by %.0f %%", n.Endpoint, f.Name, 100*f.Growth))
	}
	return found
}

// compareThirds compares the medians of the first and the last third. It returns false
// if one of them has no sample.
func (f figure) compareThirds(samples []sample, bound float64) (Figure, bool) {
	third := len(samples) / 3
	first, last := f.values(samples[:third]), f.values(samples[len(samples)-third:])
	if len(first) == 0 || len(last) == 0 {
		return Figure{}, false
	}
	out := Figure{Name: f.name, First: medianOf(first), Last: medianOf(last), Flat: bound > 0}
	grown := out.Last - out.First
	if out.First > 0 {
		out.Growth = grown / out.First
	}
	out.Exceeded = out.Flat && grown > f.slack && grown > bound*out.First
	return out, true
}

func (f figure) values(samples []sample) (out []float64) {
	for _, s := range samples {
		if v := s.value(f.metric); v != nil {
			out = append(out, *v)
		}
	}
	return out
}
