package history

import (
	"cmp"
	"fmt"
	"iter"
	"maps"
	"slices"

	"github.com/rollcall/rollcall/api/wire"
)

// boundOpen shortens open operations where that cannot change the result. Otherwise
// porcupine would try every operation without an answer at every place up to the end.
// If some answer shows that the operation can have no effect from then on, the
// operation ends with that answer. If the operation began after that, it is removed.
func boundOpen(ops []*Op) []*Op {
	s := collectEvidence(ops)
	return slices.DeleteFunc(ops, func(o *Op) bool {
		if o.verdict != open {
			return false
		}
		proof := s.firstProof(o)
		if proof == nil {
			return false
		}
		if proof.ret < o.call {
			return true
		}
		if proof.ret < o.ret {
			o.ret, o.until = proof.ret, proof.until
		}
		return false
	})
}

// addHiddenRenewals adds an open renewal for each renewal that was answered as a
// duplicate or refused. A node that loses its connection to the leader sends a renewal
// again by itself. The client then gets the answer to the second one, although the
// first took effect.
func addHiddenRenewals(ops []*Op) []*Op {
	all := ops
	for _, o := range ops {
		if o.kind == renew && o.verdict == decided && (o.answer.duplicate || o.answer.code != "") {
			before := new(*o)
			before.verdict, before.answer = open, answer{}
			all = append(all, before)
		}
	}
	return all
}

// mergeOpen merges open operations of which only the first can take effect. The result
// lasts from the earliest call to the latest return.
func mergeOpen(ops []*Op) []*Op {
	first := make(map[string]*Op)
	return slices.DeleteFunc(ops, func(o *Op) bool {
		what := o.effect()
		if o.verdict != open || what == "" {
			return false
		}
		one, known := first[what]
		if !known {
			first[what] = o
			return false
		}
		one.call, one.ret, one.until = min(one.call, o.call), max(one.ret, o.ret), max(one.until, o.until)
		return true
	})
}

// effect returns a key for what an operation does, if it does nothing when it is
// repeated. Otherwise it returns "".
func (o *Op) effect() string {
	switch {
	case o.kind == renew || o.kind == leave:
		return fmt.Sprint(o.kind, o.epoch, o.seq)
	case o.kind == grant && o.terms.Key != "":
		return fmt.Sprint(o.kind, o.terms.Key)
	case o.kind == send || o.kind == ack || o.kind == nack && o.mail.attempt > 0:
		return fmt.Sprint(o.kind, o.mail.ids, o.mail.upTo, o.mail.attempt)
	}
	return ""
}

// dropUnbounded returns the operations without those that are open until the end. If
// the answers can be explained without them, porcupine has much less to try.
func dropUnbounded(ops []*Op) []*Op {
	return slices.DeleteFunc(slices.Clone(ops), func(o *Op) bool {
		return o.verdict == open && o.ret == never && o.answer.epoch == 0
	})
}

// firstProof returns the first answer after which o can have no effect, or nil.
func (s *evidence) firstProof(o *Op) (first *Op) {
	for _, p := range s.answered {
		if (first == nil || p.ret < first.ret) && s.provesObsolete(p, o) {
			first = p
		}
	}
	return first
}

// provesObsolete says whether the answer p shows that an open operation on the same
// lease or mailbox has taken effect or can have no effect any more.
func (s *evidence) provesObsolete(p, o *Op) bool {
	if o.kind.isMail() && p.answer.code != "" {
		return false
	}
	switch o.kind {
	case grant:
		return o.terms.Key != "" && p.kind == grant && p.terms.Key == o.terms.Key && p.answer.code != wire.CodeIDTaken
	case leave:
		return p.showsEnd(o.epoch)
	case renew:
		return p.showsEnd(o.epoch) || p.showsSeq(o.epoch, o.seq)
	case send:
		return slices.ContainsFunc(p.shownMessages(), func(m message) bool { return m.id == o.mail.ids[0] })
	case ack:
		return p.kind == ack && p.mail.upTo >= o.mail.upTo && s.covers(p, o) && !s.mayHaveSpared(p, o)
	case nack:
		return p.kind == nack && o.mail.attempt > 0 && p.mail.attempt == o.mail.attempt && s.covers(p, o)
	}
	return false
}

// showsEnd says whether this answer shows that an epoch has ended.
func (p *Op) showsEnd(epoch uint64) bool {
	if p.answer.epoch > epoch || p.answer.code == wire.CodeSuperseded && p.answer.current > epoch {
		return true
	}
	c := p.answer.certificate
	return c != nil && c.epoch >= epoch
}

// showsSeq says whether this answer shows that an epoch has reached a seq.
func (p *Op) showsSeq(epoch, seq uint64) bool {
	if p.kind == renew && p.answer.code == wire.CodeStaleSequence {
		return p.epoch == epoch && p.answer.current >= seq
	}
	return p.answer.epoch == epoch && p.answer.seq >= seq
}

// mayHaveSpared says whether the ack p may have spared a nacked message that o, an ack up
// to an offset, can still end.
func (s *evidence) mayHaveSpared(p, o *Op) bool {
	if o.mail.upTo == 0 || p.mail.givenBack {
		return false
	}
	for id, nacked := range s.nacked {
		if at, finished := s.finished[id]; nacked <= p.ret && s.namesMessage(o, id) && (!finished || at > p.ret) {
			return true
		}
	}
	return false
}

// covers says whether p names all message ids of o, and whether each message existed
// before p. If a message was sent later, p cannot have ended it.
func (s *evidence) covers(p, o *Op) bool {
	return !slices.ContainsFunc(o.mail.ids, func(id string) bool {
		return !slices.Contains(p.mail.ids, id) || !s.existedBefore(id, p)
	})
}

// nameOpenGrants sets the epochs of open grants that other answers to the same
// idempotency key name.
func nameOpenGrants(ops []*Op) {
	epochs := make(map[string]uint64)
	for _, o := range ops {
		switch {
		case o.kind != grant || o.verdict != decided:
		case o.answer.code == "":
			epochs[o.terms.Key] = o.answer.epoch
		case o.answer.code == wire.CodeLeaseEnded && o.answer.certificate != nil:
			epochs[o.terms.Key] = o.answer.certificate.epoch
		}
	}
	for _, o := range ops {
		if o.kind == grant && o.verdict == open && o.terms.Key != "" {
			o.answer.epoch = epochs[o.terms.Key]
		}
	}
}

// evidence holds what the answers about a mailbox prove. A tick says since when it is
// proved.
type evidence struct {
	answered []*Op
	offsets  map[string]uint64
	sent     map[string]int64 // by message id: the message was sent
	finished map[string]int64 // by message id: the message was acknowledged
	nacked   map[string]int64 // by message id: the first nack, with or without an answer, began
}

// delayOpen shortens operations on a mailbox that are open until the end, where that
// cannot change the result. If an answer shows that the operation had no effect before
// that answer's request, the operation begins with that request. If it can have no
// effect at all, it is removed.
func delayOpen(ops []*Op) []*Op {
	s := collectEvidence(ops)
	return slices.DeleteFunc(ops, func(o *Op) bool {
		if o.verdict != open || o.ret != never {
			return false
		}
		for _, p := range s.answered {
			if s.showsNoEffect(p, o) {
				o.call = max(o.call, p.call)
			}
		}
		return s.isWithoutEffect(o)
	})
}

func collectEvidence(ops []*Op) *evidence {
	s := &evidence{offsets: make(map[string]uint64), sent: make(map[string]int64), finished: make(map[string]int64), nacked: make(map[string]int64)}
	for _, o := range ops {
		if o.kind == nack {
			for _, id := range o.mail.ids {
				keepEarliest(s.nacked, id, o.call)
			}
		}
		if o.verdict == decided {
			s.answered = append(s.answered, o)
		}
		for _, m := range o.shownMessages() {
			s.offsets[m.id] = m.offset
			keepEarliest(s.sent, m.id, o.ret)
		}
	}
	for _, o := range s.answered {
		if o.kind == ack && o.answer.code == "" {
			s.addFinished(o)
		}
	}
	return s
}

func keepEarliest[K comparable](at map[K]int64, id K, tick int64) {
	if known, ok := at[id]; !ok || tick < known {
		at[id] = tick
	}
}

// addFinished notes the messages that an acknowledged ack ended, or that had ended
// before. An ack up to an offset may spare nacked messages, so it counts only if it ends
// those, too.
func (s *evidence) addFinished(o *Op) {
	for id := range s.sent {
		if s.existedBefore(id, o) && s.namesMessage(o, id) && (o.mail.givenBack || slices.Contains(o.mail.ids, id)) {
			keepEarliest(s.finished, id, o.ret)
		}
	}
}

// existedBefore says whether a message was certainly sent before an operation began.
func (s *evidence) existedBefore(id string, o *Op) bool {
	at, known := s.sent[id]
	return known && at < o.call
}

// namesMessage says whether an ack or a nack is about a message.
func (s *evidence) namesMessage(o *Op, id string) bool {
	return slices.Contains(o.mail.ids, id) || s.offsets[id] > 0 && s.offsets[id] <= o.mail.upTo
}

// showsNoEffect says whether answer p shows that the open operation o had no effect
// before the request of p. An ack ends messages and a nack counts an attempt, so a
// message that p shows unchanged was not touched. Nacked messages are an exception: an
// ack up to an offset need not end them. If p says that a message is unknown, it was
// not sent.
func (s *evidence) showsNoEffect(p, o *Op) bool {
	if o.kind == send {
		return p.answer.code == wire.CodeMessageNotFound && slices.Contains(p.mail.ids, o.mail.ids[0])
	}
	return p.kind == read && p.answer.code == "" && slices.ContainsFunc(p.answer.mail.messages, func(m message) bool {
		if !s.existedBefore(m.id, o) || !s.namesMessage(o, m.id) {
			return false
		}
		if o.kind == ack {
			return m.attempts == 0 || o.mail.givenBack || slices.Contains(o.mail.ids, m.id)
		}
		return m.attempts < max(1, o.mail.attempt)
	})
}

// isWithoutEffect says that all messages which an ack or a nack names had ended before
// it began.
func (s *evidence) isWithoutEffect(o *Op) bool {
	return (o.kind == ack || o.kind == nack) && o.mail.upTo == 0 && !slices.ContainsFunc(o.mail.ids, func(id string) bool {
		at, known := s.finished[id]
		return !known || at >= o.call
	})
}

// maxGuesses is how many simple histories are tried before the complete one.
const maxGuesses = 200

// guessHistories yields simple histories. In each of them, an open grant is left out
// unless it explains an epoch that an answer names and that no other grant made.
// Clients repeat a grant until a cluster answers, so the last grant that was sent in
// time is tried first. Every one of these histories is possible, because a grant
// without an answer may have had no effect.
func guessHistories(ops []*Op) iter.Seq[[]*Op] {
	return func(yield func([]*Op) bool) {
		g := guesser{fewer: dropUnbounded(ops), by: unexplainedEpochs(ops), yield: yield}
		g.loose = slices.DeleteFunc(slices.Clone(ops), func(o *Op) bool { return slices.Contains(g.fewer, o) || o.kind != grant })
		slices.SortStableFunc(g.loose, func(a, b *Op) int { return cmp.Compare(b.call, a.call) })
		if len(g.loose) > 0 && len(g.by) > 0 {
			g.assignGrants(slices.Sorted(maps.Keys(g.by)))
		}
	}
}

type guesser struct {
	fewer, loose []*Op
	by           map[uint64]int64 // by unexplained epoch: some grant made it before this tick
	yield        func([]*Op) bool
	made         int
}

// assignGrants yields a history for every way to assign an open grant to each epoch. It
// returns false to stop.
func (g *guesser) assignGrants(seen []uint64) bool {
	if len(seen) == 0 {
		g.made++
		return g.yield(slices.Clone(g.fewer)) && g.made < maxGuesses
	}
	for i, o := range g.loose {
		if o == nil || o.call >= g.by[seen[0]] {
			continue
		}
		assigned := new(*o)
		assigned.answer.epoch = seen[0]
		g.loose[i], g.fewer = nil, append(g.fewer, assigned)
		more := g.assignGrants(seen[1:])
		g.loose[i], g.fewer = o, g.fewer[:len(g.fewer)-1]
		if !more {
			return false
		}
	}
	return true
}

// unexplainedEpochs returns the epochs that answers name and that no known grant made,
// each with the tick of the first such answer.
func unexplainedEpochs(ops []*Op) map[uint64]int64 {
	by, made := make(map[uint64]int64), make(map[uint64]bool)
	for _, o := range ops {
		if o.kind == grant {
			made[o.answer.epoch] = true
		}
		if o.verdict != decided {
			continue
		}
		for _, epoch := range o.epochsInAnswer() {
			keepEarliest(by, epoch, o.ret)
		}
	}
	maps.DeleteFunc(by, func(epoch uint64, _ int64) bool { return epoch == 0 || made[epoch] })
	return by
}

// epochsInAnswer returns the epochs of the lease that an answer names. Some may be 0,
// which is none.
func (o *Op) epochsInAnswer() []uint64 {
	epochs := []uint64{o.answer.epoch, o.answer.current, o.answer.replaced}
	if o.answer.code == wire.CodeStaleSequence {
		epochs[1] = 0 // here current is a seq, not an epoch
	}
	if c := o.answer.certificate; c != nil {
		epochs = append(epochs, c.epoch)
	}
	return epochs
}
