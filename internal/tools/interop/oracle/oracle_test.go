package oracle

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

const (
	defaultSeeds  = 10
	writesPerSeed = 25
	readsPerWrite = 4
	shrinkFor     = 20 * time.Second
)

var (
	seeds   = flag.Int("seeds", defaultSeeds, "number of seeded sequences")
	timeout = flag.Duration("agree", 15*time.Second, "how long Consul and rollcall may take to agree")
)

// sequence is a list of requests that starts from an empty catalog.
type sequence struct {
	name  string
	steps []string
}

func TestSameResponses(t *testing.T) {
	// The only target of HTTP and TCP checks. It responds with the status in the path.
	target := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		status, _ := strconv.Atoi(r.URL.Path[1:])
		w.WriteHeader(max(status, http.StatusOK))
	}))
	t.Cleanup(target.Close)
	sequences := readParagraphs(t, "testdata/cases.txt", target.Listener.Addr().String())
	grammar := readParagraphs(t, "testdata/grammar.txt", "")
	for seed := 1; seed <= *seeds; seed++ {
		sequences = append(sequences, generate(grammar, seed))
	}

	subjects := map[string]func(*machine) *side{shared: (*machine).startShared, agent: (*machine).startAgent}
	var passed atomic.Int64
	for subject, start := range subjects {
		t.Run(subject, func(t *testing.T) {
			t.Parallel()
			m := newMachine(t)
			p := &pair{machine: m, subject: subject, consul: m.startConsul(), rollcall: start(m), timeout: *timeout}
			for _, s := range sequences {
				if !t.Run(s.name, func(t *testing.T) { p.test(t, s.steps); passed.Add(1) }) {
					return
				}
			}
		})
	}
	t.Cleanup(func() {
		for i, r := range rules {
			if _, ok := needed.Load(&rules[i]); !ok && !r.racy && *seeds >= defaultSeeds && int(passed.Load()) == len(subjects)*len(sequences) {
				t.Errorf("no request needs the rule %+v: remove it, or add a case", r)
			}
		}
	})
}

func (p *pair) test(t *testing.T, steps []string) {
	if steps, found := p.run(steps); found != nil {
		t.Errorf("after %d steps:\n%v", len(steps), found)
		steps, found = p.shrink(steps, found)
		t.Fatalf("the shortest sequence found, for testdata/cases.txt:\n%s\n%v", strings.Join(steps, "\n"), found)
	}
}

// shrink leaves out ever smaller runs of steps while the same difference remains.
func (p *pair) shrink(steps []string, found []difference) ([]string, []difference) {
	p.timeout = 300 * time.Millisecond
	deadline := time.Now().Add(shrinkFor)
	for size := len(steps) / 2; size > 0; size /= 2 {
		for i := 0; i+size < len(steps) && time.Now().Before(deadline); {
			fewer, again := p.run(slices.Delete(slices.Clone(steps), i, i+size))
			if again != nil && again[0].request == found[0].request && again[0].field == found[0].field {
				steps, found = fewer, again
			} else {
				i += size
			}
		}
	}
	return steps, found
}

// readParagraphs reads a file in which a line "= name" precedes each list of lines.
func readParagraphs(t *testing.T, path, target string) (paragraphs []sequence) {
	text, err := os.ReadFile(path)
	check(t, err)
	for line := range strings.Lines(strings.ReplaceAll(string(text), "@target", target)) {
		line = strings.TrimSpace(line)
		if name, ok := strings.CutPrefix(line, "= "); ok {
			paragraphs = append(paragraphs, sequence{name: name})
		} else if line != "" && line[0] != '#' {
			last := &paragraphs[len(paragraphs)-1]
			last.steps = append(last.steps, line)
		}
	}
	return paragraphs
}

var (
	symbol  = regexp.MustCompile(`\$[a-z]+`)
	jsonKey = regexp.MustCompile(`"[A-Z]\w*":`)
)

func generate(grammar []sequence, seed int) sequence {
	random := rand.New(rand.NewPCG(uint64(seed), 0))
	var expand func(string) string
	expand = func(name string) string {
		i := slices.IndexFunc(grammar, func(s sequence) bool { return "$"+s.name == name })
		choices := strings.Split(strings.Join(grammar[i].steps, " | "), " | ")
		return symbol.ReplaceAllStringFunc(strings.TrimPrefix(choices[random.IntN(len(choices))], "-"), expand)
	}
	spellings := []func(string) string{strings.Clone, strings.Clone, strings.ToLower, strings.ToUpper}
	s := sequence{fmt.Sprint("seed", seed), []string{expand("$register"), expand("$register"), expand("$register")}}
	for range writesPerSeed {
		s.steps = append(s.steps, jsonKey.ReplaceAllStringFunc(expand("$write"), spellings[random.IntN(len(spellings))]))
		for range readsPerWrite {
			s.steps = append(s.steps, expand("$read"))
		}
	}
	return s
}
