package history

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sort"
	"strings"
	"time"

	"github.com/anishathalye/porcupine"
)

// ErrAnswer is returned if an answer is not valid in the API.
var ErrAnswer = errors.New("an answer is none")

// ErrViolation is returned if no order of the operations explains the answers.
var ErrViolation = errors.New("the history is not linearizable")

// ErrUndecided is returned if the time limit was reached before the answer was known.
var ErrUndecided = errors.New("the history is not decided")

// partition holds the operations on one lease or one mailbox.
type partition struct {
	kind, id string
	model    porcupine.Model
	ops      []*Op
}

// Check checks whether all answers so far can be true together. If not, the error names
// up to three leases or mailboxes. For each of them Check writes a picture as HTML to
// dir, which it makes if necessary. Call it outside of a synctest bubble. In a bubble,
// the time limit would count the bubble's time.
func (r *Recorder) Check(dir string, within time.Duration) error {
	until := time.Now().Add(within)
	leases, boxes, all, fault := r.snapshot()
	var found []error
	if fault != nil {
		found = append(found, fmt.Errorf("%w: %w", ErrAnswer, fault))
	}
	if err := checkInvariants(all); err != nil {
		found = append(found, fmt.Errorf("%w: %w", ErrViolation, err))
	}
	pictures := 0
	for _, p := range partitions(leases, boxes) {
		err := p.check(dir, until)
		found = append(found, err)
		if errors.Is(err, ErrUndecided) {
			break
		}
		if err != nil {
			if pictures++; pictures == maxPictures {
				break
			}
		}
	}
	return errors.Join(found...)
}

const maxPictures = 3

// partitions returns the leases and then the mailboxes, sorted by id.
func partitions(leases, boxes map[string][]*Op) (list []*partition) {
	for _, id := range slices.Sorted(maps.Keys(leases)) {
		nameOpenGrants(leases[id])
		list = append(list, &partition{"lease", id, leaseModel, mergeOpen(boundOpen(addHiddenRenewals(leases[id])))})
	}
	for _, id := range slices.Sorted(maps.Keys(boxes)) {
		ops := simplifyMailbox(boxes[id])
		list = append(list, &partition{"mailbox", id, newMailboxModel(ops).model(), ops})
	}
	return list
}

// simplifyMailbox removes open operations on a mailbox, or shortens them, where that
// cannot change the result.
func simplifyMailbox(ops []*Op) []*Op { return mergeOpen(delayOpen(boundOpen(ops))) }

func (p *partition) check(dir string, until time.Time) error {
	switch decide(p.model, p.ops, until) {
	case porcupine.Ok:
		return nil
	case porcupine.Unknown:
		return fmt.Errorf("%s %s: %w: %d operations, see %v", p.kind, p.id, ErrUndecided, len(p.ops), p.writeText(dir))
	}
	_ = p.writeText(dir)
	short := p.shortestViolation(until)
	picture, err := p.writePicture(dir, short, until)
	if err != nil {
		return fmt.Errorf("%s %s: %w, and its picture: %w", p.kind, p.id, ErrViolation, err)
	}
	last := short[len(short)-1]
	return fmt.Errorf("%s %s: %w: after %d operations, at %v, not %v; see %s", p.kind, p.id, ErrViolation, len(short), last.until, last, picture)
}

// decide asks porcupine whether an order of the operations explains the answers. It
// first tries simple histories, because one that works is enough.
func decide(m porcupine.Model, ops []*Op, until time.Time) porcupine.CheckResult {
	if fewer := dropUnbounded(ops); len(fewer) < len(ops) && runPorcupine(m, fewer, time.Until(until)) == porcupine.Ok {
		return porcupine.Ok
	}
	for guess := range guessHistories(ops) {
		if runPorcupine(m, guess, min(time.Until(until), guessWithin)) == porcupine.Ok {
			return porcupine.Ok
		}
	}
	return runPorcupine(m, ops, time.Until(until))
}

// guessWithin is the time limit for one simple history. Most take a thousandth of it.
const guessWithin = time.Second

// runPorcupine runs porcupine within a time limit, or for a moment if no time is left.
// A time limit of 0 would mean none.
func runPorcupine(m porcupine.Model, ops []*Op, within time.Duration) porcupine.CheckResult {
	return porcupine.CheckOperationsTimeout(m, operations(ops), max(within, time.Millisecond))
}

func operations(ops []*Op) []porcupine.Operation {
	list := make([]porcupine.Operation, len(ops))
	for i, o := range ops {
		list[i] = porcupine.Operation{ClientId: o.client, Input: o, Call: o.call, Return: o.ret}
	}
	return list
}

// shortestViolation returns the operations up to the first answer that cannot be true,
// ordered by their return. An operation that had not returned by then is open.
func (p *partition) shortestViolation(until time.Time) []*Op {
	byReturn := slices.SortedStableFunc(slices.Values(p.ops), func(a, b *Op) int { return cmp.Compare(a.ret, b.ret) })
	n := sort.Search(len(byReturn), func(n int) bool {
		return decide(p.model, firstReturned(byReturn, n+1), until) == porcupine.Illegal
	})
	return firstReturned(byReturn, min(n+1, len(byReturn)))
}

// firstReturned returns the first n operations. Before them it adds, as open
// operations, those that had begun by then.
func firstReturned(byReturn []*Op, n int) []*Op {
	last := byReturn[n-1].ret
	var ops []*Op
	for _, o := range byReturn[n:] {
		if o.call < last && !o.kind.isRead() && o.kind != ending {
			begun := new(*o)
			begun.ret, begun.until, begun.verdict = never, forever, open
			begun.answer = answer{holding: holding{epoch: o.answer.epoch}}
			ops = append(ops, begun)
		}
	}
	return append(ops, byReturn[:n]...)
}

// writePicture writes the picture of a violation and returns its path.
func (p *partition) writePicture(dir string, ops []*Op, until time.Time) (string, error) {
	_, info := porcupine.CheckOperationsVerbose(p.model, operations(ops), max(time.Until(until), time.Second))
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return "", err
	}
	path := p.path(dir, ".html")
	return path, porcupine.VisualizePath(p.model, info, path)
}

func (p *partition) path(dir, ext string) string {
	return filepath.Join(dir, p.kind+"-"+strings.NewReplacer("/", "_", ":", "_").Replace(p.id)+ext)
}

// writeText writes the operations to a file, ordered by their call. It returns the
// path, or the error if it fails.
func (p *partition) writeText(dir string) any {
	var text strings.Builder
	for _, o := range slices.SortedFunc(slices.Values(p.ops), func(a, b *Op) int { return cmp.Compare(a.call, b.call) }) {
		fmt.Fprintf(&text, "%d to %d, %v to %v, client %d: %v\n", o.call, o.ret, o.from, o.until, o.client, o)
	}
	path := p.path(dir, ".txt")
	if err := errors.Join(os.MkdirAll(dir, 0o755), os.WriteFile(path, []byte(text.String()), 0o644)); err != nil {
		return err
	}
	return path
}

// checkInvariants compares answers about all leases and mailboxes. It checks facts that
// must never change, and that the revision only grows.
func checkInvariants(ops []*Op) error {
	r := invariants{facts: make(map[string]any)}
	for _, o := range ops {
		if o.verdict == decided {
			r.addAnswer(o)
		}
	}
	r.checkRevisions(ops)
	return errors.Join(r.found...)
}

// invariants holds the first value that an answer named for each fact.
type invariants struct {
	facts map[string]any // by their description
	found []error
}

// maxFound is how many contradictions are reported.
const maxFound = 10

// checkSame stores the first value of a fact, and reports an answer that names another.
func (r *invariants) checkSame(o *Op, fact string, value any) {
	first, known := r.facts[fact]
	if !known {
		r.facts[fact] = value
	} else if first != value && len(r.found) < maxFound {
		r.found = append(r.found, fmt.Errorf("%v: %s is now %v, and was %v", o, fact, value, first))
	}
}

func (r *invariants) addAnswer(o *Op) {
	if o.answer.epoch > 0 {
		r.checkSame(o, fmt.Sprint("the id of epoch ", o.answer.epoch), o.id)
	}
	if o.kind == grant && o.terms.Key != "" && o.answer.code == "" {
		r.checkSame(o, fmt.Sprintf("the epoch of %q with the key %q", o.id, o.terms.Key), o.answer.epoch)
	}
	if c := o.answer.certificate; c != nil {
		r.checkSame(o, fmt.Sprint("the end of epoch ", c.epoch), *c)
		r.checkSame(o, fmt.Sprint("the id of epoch ", c.epoch), o.id)
	}
	for _, m := range o.shownMessages() {
		r.checkSame(o, fmt.Sprintf("the offset of %q in %q", m.id, o.id), m.offset)
		r.checkSame(o, fmt.Sprintf("the message at offset %d in %q", m.offset, o.id), m.id)
	}
}

// checkRevisions checks that no answer has a lower revision than an answer that arrived
// before its operation began.
func (r *invariants) checkRevisions(ops []*Op) {
	var answered []*Op
	for _, o := range ops {
		if o.verdict == decided && o.answer.code == "" && o.answer.fresh && o.answer.revision > 0 {
			answered = append(answered, o)
		}
	}
	byReturn := slices.SortedFunc(slices.Values(answered), func(a, b *Op) int { return cmp.Compare(a.ret, b.ret) })
	slices.SortFunc(answered, func(a, b *Op) int { return cmp.Compare(a.call, b.call) })
	var newest *Op
	for _, o := range answered {
		for ; len(byReturn) > 0 && byReturn[0].ret < o.call; byReturn = byReturn[1:] {
			if newest == nil || byReturn[0].answer.revision > newest.answer.revision {
				newest = byReturn[0]
			}
		}
		if newest != nil && o.answer.revision < newest.answer.revision && len(r.found) < maxFound {
			r.found = append(r.found, fmt.Errorf("%v was answered revision %d, after %v with %d",
				o, o.answer.revision, newest, newest.answer.revision))
		}
	}
}
