package filter

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"runtime"
	"strings"
	"testing"

	"github.com/hashicorp/go-bexpr"

	"github.com/rollcall/rollcall/internal/catalog"
)

// serviceEntry has the shape of a row of /v1/health/service.
type serviceEntry struct {
	Node    catalog.Node
	Service catalog.Service
	Checks  []healthCheck
}

type healthCheck struct {
	Status      string
	ServiceTags []string
	Definition  struct{}
	catalog.Indexes
}

func compileFilter(text string) (Filter, error) {
	return Parse(text, reflect.TypeFor[serviceEntry](), ZeroFields{reflect.TypeFor[catalog.Service](): {"Connect": struct{ Native bool }{}}})
}

type filterMaker struct{ *rand.Rand }

func (m filterMaker) pick(from ...string) string { return from[m.IntN(len(from))] }

func (m filterMaker) term(selectors ...string) string {
	s, value := m.pick(selectors...), m.pick("a", "b", `"ab"`, `""`, "0", "80", `"0x50"`, "true", "`^a`")
	switch m.IntN(4) {
	case 0:
		return value + m.pick(" in ", " not in ") + s
	case 1:
		return s + m.pick(" is ", " is not ") + m.pick("empty", "nil")
	}
	return s + m.pick(" == ", " != ", " == ", " contains ", " not contains ", " matches ", " not matches ") + value
}

func (m filterMaker) operand() string {
	switch m.IntN(6) {
	case 0:
		return m.pick("any ", "all ") + m.pick("Service.Tags", "Service.Meta") + m.pick(" as v", " as _, v", " as v, _", " as v, w") + " { " + m.term("v") + " }"
	case 1:
		return m.pick("any ", "all ") + "Checks as i, c { " + m.term("i", "c.Status", "c.ServiceTags") + " }"
	}
	return m.term("Service.ID", "Service.Port", "Service.Tags", "Service.Tags.0", "Service.Meta", "Service.Meta.a", `Service.Meta["b"]`, `"/Service/Meta/a"`,
		"Service.Weights", "Service.Weights.Passing", "Service.EnableTagOverride", "Service.TaggedAddresses", "Service.TaggedAddresses.a.Port", "Checks", "Checks.0.Status")
}

func (m filterMaker) entry() (e serviceEntry) {
	e.Service = catalog.Service{ID: m.pick("", "a", "ab"), Port: uint16(80 * m.IntN(2)), EnableTagOverride: m.IntN(2) == 0, Meta: map[string]string{}}
	for range m.IntN(3) {
		e.Service.Tags = append(e.Service.Tags, m.pick("a", "b", ""))
		e.Service.Meta[m.pick("a", "b")] = m.pick("a", "ab", "")
		e.Service.TaggedAddresses = map[string]catalog.ServiceAddress{m.pick("a", "b"): {Port: 80}}
		e.Checks = append(e.Checks, healthCheck{Status: m.pick("a", "b"), ServiceTags: e.Service.Tags})
	}
	return e
}

// Wherever go-bexpr has a result, ours is the same. It has none for selectors that lead through a list.
func TestFiltersAgreeWithBexpr(t *testing.T) {
	m, compared := filterMaker{rand.New(rand.NewPCG(1, 2))}, 0
	fitting := func() string {
		for {
			text := m.operand()
			_, refused := compileFilter(text)
			if refused == nil {
				return text
			}
			theirs, err := bexpr.CreateEvaluator(text)
			for i := 0; err == nil && i < 50; i++ {
				if _, err = theirs.Evaluate(m.entry()); err != nil && strings.Contains(err.Error(), "error finding value") {
					err = nil
				}
			}
			if err == nil {
				t.Errorf("%s: %v", text, refused)
			}
		}
	}
	for range 200 {
		text := fitting()
		if !strings.HasSuffix(text, "}") {
			text = m.pick("", "not ") + text
			if second := fitting(); !strings.HasSuffix(second, "}") {
				text += m.pick(" and ", " or ", " and not ") + second
			}
		}
		ours, err := compileFilter(text)
		if err != nil {
			t.Fatalf("%s: %v", text, err)
		}
		theirs, _ := bexpr.CreateEvaluator(text)
		for range 20 {
			row := m.entry()
			if want, err := theirs.Evaluate(row); err == nil {
				if compared++; ours.Matches(&row) != want {
					t.Errorf("%s is %v for %+v", text, !want, row)
				}
			}
		}
	}
	if compared < 3000 {
		t.Errorf("only %d results were compared", compared)
	}
}

// Selections keep their filters, so the limit of that cache depends on the estimate.
func TestTheSizeOfAFilterCoversItsPatterns(t *testing.T) {
	heap := func() int {
		var stats runtime.MemStats
		runtime.GC()
		runtime.ReadMemStats(&stats)
		return int(stats.HeapAlloc)
	}
	for _, pattern := range []string{`^\pL{900}$`, strings.Repeat(`\pL\pN`, 300)} {
		before := heap()
		f, err := compileFilter(fmt.Sprintf("Service.ID matches `%s`", pattern))
		if err != nil {
			t.Fatal(err)
		}
		if taken := heap() - before; taken > f.Size {
			t.Errorf("%.20s takes %d bytes, but counts as %d", pattern, taken, f.Size)
		}
		runtime.KeepAlive(f.Matches)
	}
}

// No filter makes the evaluator panic, whose reflection follows what the client wrote.
func FuzzFilter(f *testing.F) {
	for _, seed := range []string{
		`not Checks.Status == critical or "a" in Service.Meta`, `any Service.Meta as k, v { k matches "a" and v is empty }`,
		`all Checks as c { c.ServiceTags.0 != a }`, `"/Service/TaggedAddresses/lan/Port" == 1 and Service.Connect is not nil`,
	} {
		f.Add(seed)
	}
	f.Fuzz(func(_ *testing.T, text string) {
		compiled, err := compileFilter(text)
		if err != nil {
			return
		}
		m := filterMaker{rand.New(rand.NewPCG(1, 2))}
		for range 10 {
			compiled.Matches(new(m.entry()))
		}
	})
}
