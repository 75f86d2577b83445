package loadgen

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
)

// Comparison compares the figures of older and newer results. It is the JSON object
// that `bench compare -o json` prints.
type Comparison struct {
	Mode    string     `json:"mode"`
	OldRuns int        `json:"old_runs"`
	NewRuns int        `json:"new_runs"`
	Figures []Compared `json:"figures"`
	Differ  []Setting  `json:"differ"` // settings that are not the same
}

// Compared is one figure on both sides. If a side lacks the figure, there is no change.
type Compared struct {
	Name    string   `json:"name"` // the path of its members, such as latency_ms.p99
	Old     *Range   `json:"old"`
	New     *Range   `json:"new"`
	Percent *float64 `json:"change_percent"` // change of the median; null if the old median is 0 or a side lacks the figure
	Overlap bool     `json:"overlap"`        // the two ranges overlap, so the change may be chance
}

// Range holds one figure over several runs.
type Range struct {
	Median float64 `json:"median"` // of an even number of runs the lower of the two in the middle
	Least  float64 `json:"least"`
	Most   float64 `json:"most"`
}

// Setting is a member that holds text, such as the codec. Several values are separated
// by commas.
type Setting struct {
	Name string `json:"name"`
	Old  string `json:"old"`
	New  string `json:"new"`
}

// Compare compares the figures of two files. It refuses results of different modes,
// because their figures do not mean the same.
func Compare(before, after *Results) (*Comparison, error) {
	if before.Mode != after.Mode {
		return nil, fmt.Errorf("%w: the old results are from %s, the new ones from %s", errModes, before.Mode, after.Mode)
	}
	c := &Comparison{Mode: before.Mode, OldRuns: before.Runs, NewRuns: after.Runs, Figures: []Compared{}, Differ: []Setting{}}
	added := slices.DeleteFunc(slices.Clone(after.names), func(name string) bool { return before.all[name] != nil })
	for _, name := range slices.Concat(before.names, added) {
		c.Figures = append(c.Figures, compareFigure(name, RangeOf(before.all[name]), RangeOf(after.all[name])))
	}
	for _, name := range slices.Sorted(maps.Keys(before.texts)) {
		was, is := before.texts[name], after.texts[name]
		if len(is) > 0 && !slices.Equal(was, is) {
			c.Differ = append(c.Differ, Setting{name, strings.Join(was, ","), strings.Join(is, ",")})
		}
	}
	return c, nil
}

// RangeOf returns the range of some values, or nil if there are none. It sorts them.
func RangeOf(values []float64) *Range {
	if len(values) == 0 {
		return nil
	}
	return &Range{Median: medianOf(values), Least: slices.Min(values), Most: slices.Max(values)}
}

func compareFigure(name string, was, is *Range) Compared {
	c := Compared{Name: name, Old: was, New: is}
	if was == nil || is == nil {
		return c
	}
	c.Overlap = was.Least <= is.Most && is.Least <= was.Most
	if was.Median != 0 {
		c.Percent = new(100 * (is.Median/was.Median - 1))
	}
	return c
}

// Same says that a figure had the same value in all runs of both sides.
func (c *Compared) Same() bool {
	if c.Old == nil || c.New == nil {
		return false
	}
	return *c.Old == *c.New && c.Old.Least == c.Old.Most
}

// Limits for a file of results.
const (
	maxResults     = 16 << 20 // size in bytes
	maxResultDepth = 8        // depth of nested objects
)

var (
	errNoResults      = errors.New("no result of rollcall bench")
	errResultsTooLong = fmt.Errorf("more than %d bytes", maxResults)
	errModes          = errors.New("results of several modes")
)

// Results holds the figures of all runs in a file that `bench -o json` wrote. The file
// holds one object or several.
type Results struct {
	Mode  string
	Runs  int                  // number of values that a figure has if every run has it
	names []string             // of the figures, in the order of the file
	all   map[string][]float64 // the values of each figure, one for each run
	texts map[string][]string  // the sorted distinct values of each member that holds text
}

// resultObject is one JSON object: its numbers by the path of their members, its texts,
// and the single runs whose medians it holds.
type resultObject struct {
	names  []string
	values map[string]float64
	texts  map[string]string
	runs   []*resultObject
}

// ReadResults reads a file of results. It refuses a file that holds anything else, or
// results of several modes.
func ReadResults(r io.Reader) (*Results, error) {
	limited := &io.LimitedReader{R: r, N: maxResults + 1}
	out := &Results{all: make(map[string][]float64), texts: make(map[string][]string)}
	for d := json.NewDecoder(limited); ; {
		one, err := readObject(d)
		switch {
		case limited.N == 0:
			return nil, errResultsTooLong
		case errors.Is(err, io.EOF) && out.Runs > 0:
			return out, nil
		case errors.Is(err, io.EOF):
			return nil, errNoResults
		case err != nil:
			return nil, fmt.Errorf("%w: %w", errNoResults, err)
		}
		if err := out.add(one); err != nil {
			return nil, err
		}
	}
}

// add adds one object. It takes the figures of the single runs if there are any.
// Figures that the runs lack, such as the number of leases, come from the object
// itself.
func (r *Results) add(one *resultObject) error {
	mode := one.texts["mode"]
	switch {
	case mode == "":
		return fmt.Errorf("%w: no mode", errNoResults)
	case r.Mode != "" && mode != r.Mode:
		return fmt.Errorf("%w: %s and %s", errModes, r.Mode, mode)
	}
	r.Mode = mode
	r.Runs += max(len(one.runs), 1)
	inRuns := make(map[string]bool)
	for _, run := range one.runs {
		for _, name := range run.names {
			inRuns[name] = true
			r.addFigure(name, run.values[name])
		}
	}
	for _, name := range one.names {
		if !inRuns[name] {
			r.addFigure(name, one.values[name])
		}
	}
	for name, text := range one.texts {
		if !slices.Contains(r.texts[name], text) {
			r.texts[name] = append(r.texts[name], text)
			slices.Sort(r.texts[name])
		}
	}
	return nil
}

func (r *Results) addFigure(name string, value float64) {
	if _, known := r.all[name]; !known {
		r.names = append(r.names, name)
	}
	r.all[name] = append(r.all[name], value)
}

func readObject(d *json.Decoder) (*resultObject, error) {
	opening, err := d.Token()
	if err != nil {
		return nil, err
	}
	if opening != json.Delim('{') {
		return nil, fmt.Errorf("got %v, want the start of an object", opening)
	}
	r := &resultObject{values: make(map[string]float64), texts: make(map[string]string)}
	if err = r.readMembers(d, "", 1); errors.Is(err, io.EOF) {
		err = io.ErrUnexpectedEOF // the object is not complete
	}
	return r, err
}

// readMembers reads the members of an object after its opening brace, up to the closing
// one.
func (r *resultObject) readMembers(d *json.Decoder, path string, depth int) error {
	if depth > maxResultDepth {
		return fmt.Errorf("more than %d nested objects", maxResultDepth)
	}
	for d.More() {
		key, err := d.Token()
		if err != nil {
			return err
		}
		name := path + key.(string) // a decoder accepts only strings as keys
		value, err := d.Token()
		if err != nil {
			return err
		}
		if err := r.readMember(d, name, value, depth); err != nil {
			return err
		}
	}
	_, err := d.Token()
	return err
}

func (r *resultObject) readMember(d *json.Decoder, name string, value json.Token, depth int) error {
	switch v := value.(type) {
	case float64:
		r.names, r.values[name] = append(r.names, name), v
	case string:
		r.texts[name] = v
	case bool:
		r.texts[name] = fmt.Sprint(v)
	case json.Delim:
		switch {
		case v == '{':
			return r.readMembers(d, name+".", depth+1)
		case name == "runs":
			return r.readRuns(d)
		}
		return skipList(d)
	}
	return nil
}

// readRuns reads the items of a list after its opening bracket, up to the closing one.
func (r *resultObject) readRuns(d *json.Decoder) error {
	for d.More() {
		run, err := readObject(d)
		if err != nil {
			return err
		}
		r.runs = append(r.runs, run)
	}
	_, err := d.Token()
	return err
}

// skipList skips the rest of a list after its opening bracket.
func skipList(d *json.Decoder) error {
	for open := 1; open > 0; {
		token, err := d.Token()
		if err != nil {
			return err
		}
		switch token {
		case json.Delim('['), json.Delim('{'):
			open++
		case json.Delim(']'), json.Delim('}'):
			open--
		}
	}
	return nil
}
