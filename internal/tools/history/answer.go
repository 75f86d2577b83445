package history

import (
	"encoding/json"
	"fmt"
	"math"
	"net/http"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
)

// Answer ends an operation with a complete answer: its status and its JSON body.
func (o *Op) Answer(code int, body []byte) {
	switch {
	case code/100 == 2:
		o.accept(code, body)
	case code == http.StatusTooManyRequests:
		o.Drop()
	case code/100 == 4:
		o.refuse(code, body)
	case o.kind.isRead():
		o.Drop()
	}
}

// Drop ends an operation that certainly had no effect, because its request never left
// the client or only read.
func (o *Op) Drop() { o.recorder.end(o, answer{}, void, nil) }

func (o *Op) accept(code int, body []byte) {
	a, err := decoders[o.kind](o, body)
	if err != nil {
		o.recorder.end(o, answer{}, void, fmt.Errorf("%v was answered %d %.200s: %w", o, code, body, err))
		return
	}
	o.recorder.end(o, a, decided, nil)
}

// refuse ends an operation with a problem. If the problem says something about the
// state, the checker uses it.
func (o *Op) refuse(code int, body []byte) {
	var p wire.Problem
	if err := json.Unmarshal(body, &p); err != nil {
		o.recorder.end(o, answer{}, void, fmt.Errorf("%v was answered %d %.200s: %w", o, code, body, err))
		return
	}
	a := answer{code: p.Code, current: p.CurrentEpoch, certificate: summarizeCertificate(p.Certificate)}
	if p.CurrentSeq != nil {
		a.current = *p.CurrentSeq
	}
	if p.Holder != nil {
		a.current = p.Holder.Epoch
	}
	v := decided
	if !o.kind.isInformative(p.Code) {
		v = void
	}
	o.recorder.end(o, a, v, nil)
}

// isInformative says whether a problem with that code says something about the state of
// the lease or mailbox. If an ack is fenced off, its problem is about a lease and not
// about the mailbox.
func (k kind) isInformative(c wire.Code) bool {
	switch c {
	case wire.CodeLeaseEnded, wire.CodeSuperseded, wire.CodeLeaseNotFound, wire.CodeStaleSequence, wire.CodeIDTaken:
		return !k.isMail()
	case wire.CodeMessageNotFound:
		return k.isMail()
	}
	return false
}

var decoders = map[kind]func(*Op, []byte) (answer, error){
	grant: decoder(summarizeGrant), renew: decoder(summarizeRenewed), leave: decoder(summarizeEnded), evict: decoder(summarizeEnded),
	get: decoder(summarizeLease), list: decoder(summarizeList), send: decoder(summarizeSent), read: decoder(summarizePage),
	ack: decoder(summarizeAcked), nack: decoder(summarizeNacked), status: decoder(summarizeStatus),
}

// decoder returns a function that decodes a JSON body as a T and summarizes it.
func decoder[T any](summarize func(*Op, *T) answer) func(*Op, []byte) (answer, error) {
	return func(o *Op, body []byte) (answer, error) {
		var v T
		if err := json.Unmarshal(body, &v); err != nil {
			return answer{}, err
		}
		return summarize(o, &v), nil
	}
}

// A grant with a key may repeat the answer of an earlier grant, so its revision may be
// old. The same is true of an end.
func summarizeGrant(o *Op, g *wire.Grant) answer {
	return answer{
		holding: holding{g.Epoch, g.Seq}, replaced: g.ReplacedEpoch, revision: g.Revision, fresh: o.terms.Key == "",
	}
}

func summarizeRenewed(_ *Op, w *wire.Renewed) answer {
	return answer{holding: holding{w.Epoch, w.Seq}, duplicate: w.Duplicate, revision: w.Revision, fresh: true}
}

func summarizeEnded(_ *Op, c *wire.Certificate) answer {
	return answer{certificate: summarizeCertificate(c), revision: c.Revision}
}

func summarizeLease(_ *Op, l *wire.Lease) answer {
	if l.Certificate != nil {
		return answer{certificate: summarizeCertificate(l.Certificate)}
	}
	return answer{holding: holding{l.Epoch, l.Seq}}
}

func summarizeList(_ *Op, p *wire.AlivePage) answer {
	a := answer{revision: p.Revision, fresh: true, listed: make(map[string]holding, len(p.Alive))}
	for i := range p.Alive {
		a.listed[p.Alive[i].ID] = holding{p.Alive[i].Epoch, p.Alive[i].Seq}
	}
	return a
}

// summarizeCertificate returns the members of a certificate that the model uses, or
// nil.
func summarizeCertificate(c *wire.Certificate) *certificate {
	if c == nil {
		return nil
	}
	return &certificate{epoch: c.Epoch, seq: c.LastSeq, revision: c.Revision, cause: c.Cause}
}

func summarizeSent(_ *Op, s *wire.Sent) answer {
	return answer{
		duplicate: s.Duplicate, revision: s.Revision, fresh: true,
		mail: mailAnswer{offset: s.Offset, state: s.State},
	}
}

func summarizePage(o *Op, p *wire.MessagesPage) answer {
	var m mailAnswer
	m.until = math.MaxUint64
	if len(p.Messages) >= o.mail.limit {
		m.until = p.Next
	}
	for i := range p.Messages {
		got := &p.Messages[i]
		m.messages = append(m.messages, message{id: got.ID, offset: got.Offset, attempts: got.Attempts})
	}
	if p.Gap != nil {
		m.gapFrom, m.gapTo = p.Gap.From, p.Gap.To
	}
	return answer{mail: m}
}

func summarizeAcked(_ *Op, a *wire.Acked) answer {
	return answer{revision: a.Revision, fresh: true, mail: mailAnswer{done: a.Acked, pending: a.Pending}}
}

func summarizeNacked(_ *Op, n *wire.Nacked) answer {
	return answer{revision: n.Revision, fresh: true, mail: mailAnswer{done: n.Nacked, dead: n.Dead, pending: n.Pending}}
}

func summarizeStatus(_ *Op, s *wire.MessageStatus) answer {
	return answer{mail: mailAnswer{offset: s.Offset, state: s.State, attempts: s.Attempts}}
}

// String describes the request and the answer, for errors and pictures.
func (o *Op) String() string { return o.describeRequest() + " → " + o.describeAnswer() }

func (o *Op) describeRequest() string {
	switch o.kind {
	case grant:
		return fmt.Sprintf("grant %s key %q ttl %v", o.id, o.terms.Key, o.terms.TTL)
	case renew:
		return fmt.Sprintf("renew %s epoch %d seq %d", o.id, o.epoch, o.seq)
	case leave:
		return fmt.Sprintf("leave %s epoch %d", o.id, o.epoch)
	case read:
		return fmt.Sprintf("read %s after %d", o.id, o.mail.after)
	case ack:
		return fmt.Sprintf("ack %s up to %d and %s", o.id, o.mail.upTo, shortenIDs(o.mail.ids))
	case nack:
		return fmt.Sprintf("nack %s %s attempt %d", o.id, shortenIDs(o.mail.ids), o.mail.attempt)
	case send, status:
		return fmt.Sprintf("%v %s %s", o.kind, o.id, shortenIDs(o.mail.ids))
	}
	return o.kind.String() + " " + o.id
}

// shortenIDs returns the last four characters of each message id.
func shortenIDs(ids []string) string {
	short := make([]string, len(ids))
	for i, id := range ids {
		short[i] = id[max(0, len(id)-4):]
	}
	return "[" + strings.Join(short, " ") + "]"
}

func (o *Op) describeAnswer() string {
	a := &o.answer
	switch {
	case o.verdict == open:
		return "?"
	case a.code != "":
		return strings.TrimSpace(fmt.Sprintf("%s %s %s", a.code, formatNumber(a.current), a.certificate))
	case a.certificate != nil:
		return a.certificate.String()
	case o.kind.isMail():
		return o.describeMailAnswer()
	case a.epoch == 0:
		return "gone"
	case a.duplicate:
		return "duplicate"
	}
	return fmt.Sprintf("epoch %d seq %d", a.epoch, a.seq)
}

func (o *Op) describeMailAnswer() string {
	m := &o.answer.mail
	switch o.kind {
	case send, status:
		return fmt.Sprintf("offset %d %s", m.offset, m.state)
	case read:
		text := "["
		for _, s := range m.messages {
			text += fmt.Sprintf(" %d(%d)", s.offset, s.attempts)
		}
		return text + " ]"
	}
	return fmt.Sprintf("%d, %d dead, %d pending", m.done, m.dead, m.pending)
}

func formatNumber(n uint64) string {
	if n == 0 {
		return ""
	}
	return fmt.Sprint(n)
}

func (c *certificate) String() string {
	if c == nil {
		return ""
	}
	return fmt.Sprintf("%s epoch %d seq %d", c.cause, c.epoch, c.seq)
}
