package receivers

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/internal/lib/lazyregexp"
)

const cureFilter = "run rollcall server --check-config with the node's settings, correct the filter that it names, and reload the node"

var (
	taskDeaf = failing.Task{Name: "notify_filter", Problem: "has a receiver that can hear nothing", Cure: cureFilter}
	// taskDoubt is minor, so no metric or alert follows from it.
	taskDoubt = failing.Task{Name: "notify_filter", Problem: "has a receiver with a filter that is unlikely to match", Cure: cureFilter, Minor: true}
)

// chance says whether a filter can match.
type chance int

const (
	possible chance = iota
	unlikely        // it is valid, but looks like a mistake
	never
)

// flaw is a value of a filter that is unlikely to match, or never does.
type flaw struct {
	key, value string
	chance     chance
	text       string // it may quote the name of a service
}

// validID, like the other rules of this file, follows package api/internal/params, which only the API may import.
var validID = lazyregexp.New(`^[A-Za-z0-9._~:@+|='#-]{1,128}$`)

// chanceOf judges the value of a key by itself.
func (s Spec) chanceOf(key, value string) chance {
	switch key {
	case "namespace":
		return neverUnless(validName.MatchString(value))
	case "machine":
		return neverUnless(validID().MatchString(value))
	case "service":
		return s.chanceOfName(value, validName, wire.MaxRoom)
	case "id":
		if value == "." || value == ".." {
			return never
		}
		return s.chanceOfName(value, validID(), wire.MaxID)
	case "tag":
		if isText(value, wire.MaxTag) && strings.Contains(value, ", ") {
			return unlikely
		}
		return neverUnless(isText(value, wire.MaxTag))
	}
	return possible
}

func neverUnless(valid bool) chance {
	if valid {
		return possible
	}
	return never
}

// chanceOfName judges a service or an id. Besides a name, it may be free text: the room or the owner of a device.
func (s Spec) chanceOfName(value string, name *regexp.Regexp, maxBytes int) chance {
	switch {
	case name.MatchString(value):
		return possible
	case !isText(value, maxBytes) || strings.HasSuffix(value, "*"):
		return never
	case slices.Contains(s.all("kind"), wire.SubjectInstance): // the receiver asks for devices
		return possible
	case isListOrPattern(value, name):
		return never
	case strings.ContainsAny(value, ",;|[]*") || value != strings.TrimSpace(value):
		return unlikely
	}
	return possible
}

// isListOrPattern reports whether a text has only names, with separators or stars, as in "postgres, redis" or "*-db".
func isListOrPattern(text string, name *regexp.Regexp) bool {
	if !strings.ContainsAny(text, ",;|*") {
		return false
	}

	isSeparator := func(r rune) bool { return strings.ContainsRune(",;|", r) }
	for part := range strings.FieldsFuncSeq(strings.Trim(text, "[]"), isSeparator) {
		if !name.MatchString(strings.ReplaceAll(strings.TrimSpace(part), "*", "x")) {
			return false
		}
	}
	return true
}

func isText(value string, maxBytes int) bool {
	return len(value) <= maxBytes && utf8.ValidString(value) && !strings.ContainsFunc(value, unicode.IsControl)
}

// kindLimit says which values of a key a kind of subject can have.
type kindLimit struct {
	key      string
	possible []string
}

var limitsOfKind = map[string][]kindLimit{
	wire.SubjectNode: {
		{key: "service"},
		{key: "tag"},
		{key: "machine"},
		{key: "namespace", possible: []string{wire.DefaultNS}},
		{key: "cause", possible: []string{wire.IncidentMissing, wire.IncidentCritical}},
	},
	wire.SubjectMachine: {{key: "service", possible: []string{catalog.AgentService}}},
}

// flaws returns the values that are no names, and the kinds that another key excludes.
func (s Spec) flaws() (flaws []flaw) {
	for _, pair := range s {
		f := flaw{key: pair[0], value: pair[1], chance: s.chanceOf(pair[0], pair[1])}
		if f.chance == possible {
			continue
		}

		verdict := " matches nothing"
		if f.chance == unlikely {
			verdict = " is unlikely to match"
		}
		f.text = Describe([]Spec{{pair}}, true) + verdict + ": a value is one exact name; " + adviceList(f.key)
		if forDevices := (Spec{{"kind", wire.SubjectInstance}}); forDevices.chanceOf(f.key, f.value) == possible {
			f.text += "; if it is a device's, add kind=instance"
		}
		flaws = append(flaws, f)
	}

	for _, kind := range s.all("kind") {
		for _, limit := range limitsOfKind[kind] {
			values := s.all(limit.key)
			if values == nil || slices.ContainsFunc(values, func(value string) bool { return slices.Contains(limit.possible, value) }) {
				continue
			}

			text := fmt.Sprintf("kind=%s matches nothing together with this %s, because all keys must match: give that kind a receiver of its own", kind, limit.key)
			flaws = append(flaws, flaw{key: "kind", value: kind, chance: never, text: text})
		}
	}
	return flaws
}

// worstFlaw returns the flaw that decides whether the receiver hears anything, or the zero value. A key is as good
// as its best value, and the filter is as bad as its worst key.
func (s Spec) worstFlaw() (worst flaw) {
	flaws := s.flaws()
	for _, candidate := range flaws {
		isBetter := func(value string) bool {
			return !slices.ContainsFunc(flaws, func(f flaw) bool {
				return f.key == candidate.key && f.value == value && f.chance >= candidate.chance
			})
		}
		if candidate.chance > worst.chance && !slices.ContainsFunc(s.all(candidate.key), isBetter) {
			worst = candidate
		}
	}
	return worst
}

// CheckFilters returns an error for each receiver that can hear nothing. [Parse] accepts them, so that a node
// starts, and reports them as failing.
func CheckFilters(specs []Spec) (err error) {
	for i, s := range specs {
		if f := s.worstFlaw(); f.chance == never {
			err = errors.Join(err, fmt.Errorf("notify: receiver %d can hear nothing: %s", i+1, f.text))
		}
	}
	return err
}

// isDeaf reports whether the receiver can hear nothing.
func (r *Receiver) isDeaf() bool { return r.flaw.chance == never }

// reportFlaws lists a task for each receiver that may hear nothing, until the returned function is called.
// A task ends up in bug reports, so it quotes no value.
func (g *Group) reportFlaws(list []*Receiver) (withdraw func()) {
	for _, r := range list {
		switch r.flaw.chance {
		case never:
			g.Failing.Report(taskDeaf.For(r.Name), fmt.Errorf("its key %s matches nothing", r.flaw.key))
		case unlikely:
			g.Failing.Report(taskDoubt.For(r.Name), fmt.Errorf("its key %s looks like a list", r.flaw.key))
		case possible:
		}
	}

	return func() {
		for _, r := range list {
			g.Failing.Report(taskDeaf.For(r.Name), nil) // both tasks have one name
		}
	}
}
