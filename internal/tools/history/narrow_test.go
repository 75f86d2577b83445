package history

import (
	"fmt"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/anishathalye/porcupine"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/tools/testenv"
	"pgregory.net/rapid"
)

// TestMailboxHistoryOfAnOutageIsDecided reads the history of a mailbox during an
// outage, in which twenty requests got no answer. When they were tried at every place
// up to the end, the machine ran out of memory before there was a verdict.
func TestMailboxHistoryOfAnOutageIsDecided(t *testing.T) {
	ops := readHistory(t, "outage.txt", parseMailbox)
	if !testenv.Full() {
		ops = slices.Delete(ops, 12, 14) // two of the acks without a response, which multiply the work
	}
	p := partitions(nil, map[string][]*Op{"box": ops})[0]
	if got := decide(p.model, p.ops, time.Now().Add(2*time.Minute)); got != porcupine.Ok {
		t.Errorf("%v, want %v", got, porcupine.Ok)
	}
}

// parseMailbox parses a line that writeText wrote for a mailbox.
func parseMailbox(t *testing.T, line string) *Op {
	t.Helper()
	o := &Op{verdict: open}
	asked, said := o.heard(t, line)
	words := strings.Fields(asked)
	o.mail.ttl, o.mail.limit = time.Hour*24, 1000
	if _, list, ok := strings.Cut(asked, "["); ok {
		list, _, _ = strings.Cut(list, "]")
		o.mail.ids = strings.Fields(list)
	}
	if o.kind == ack {
		o.mail.upTo, o.mail.givenBack = figure(t, words[4]), true
	}
	if said != "?" {
		o.verdict = decided
		o.said(t, said)
	}
	return o
}

// readHistory parses a file that writeText wrote.
func readHistory(t *testing.T, file string, parse func(*testing.T, string) *Op) (ops []*Op) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join("testdata", file))
	if err != nil {
		t.Fatal(err)
	}
	for line := range strings.Lines(string(text)) {
		ops = append(ops, parse(t, strings.TrimSpace(line)))
	}
	return ops
}

// heard parses the times, the client and the id of an operation, and returns the
// descriptions of the request and the answer.
func (o *Op) heard(t *testing.T, line string) (asked, said string) {
	t.Helper()
	head, what, _ := strings.Cut(line, ": ")
	var from, until string
	if _, err := fmt.Sscanf(head, "%d to %d, %s to %s client %d", &o.call, &o.ret, &from, &until, &o.client); err != nil {
		t.Fatalf("%q: %v", head, err)
	}
	o.from, o.until = instant(t, from), instant(t, until)
	asked, said, _ = strings.Cut(what, " → ")
	words := strings.Fields(asked)
	o.kind, o.id = kind(slices.Index(kindNames[:], words[0])), words[1]
	return asked, said
}

func (o *Op) said(t *testing.T, said string) {
	t.Helper()
	m := &o.answer.mail
	words := strings.Fields(strings.NewReplacer(",", "", "[", "", "]", "").Replace(said))
	switch {
	case said == string(wire.CodeMessageNotFound):
		o.answer.code = wire.CodeMessageNotFound
	case o.kind == send:
		m.offset, m.state = figure(t, words[1]), words[2]
	case o.kind == read:
		m.until = math.MaxUint64
		for _, w := range words {
			offset, attempts, _ := strings.Cut(strings.TrimSuffix(w, ")"), "(")
			m.messages = append(m.messages, message{id: messageIDs[figure(t, offset)], offset: figure(t, offset), attempts: uint32(figure(t, attempts))})
		}
	default:
		m.done, m.dead, m.pending = int(figure(t, words[0])), int(figure(t, words[1])), int(figure(t, words[3]))
	}
}

// messageIDs are the ids of the messages in this history, by offset. The text of a read
// does not contain them.
var messageIDs = map[uint64]string{
	1: "02ab", 2: "02bd", 3: "0296", 4: "0297", 5: "02d4", 6: "02a9", 7: "02cd", 8: "02d5", 9: "02b4", 10: "02bb", 11: "02ca", 12: "02ec",
}

func figure(t *testing.T, s string) uint64 {
	t.Helper()
	n, err := strconv.ParseUint(s, 10, 64)
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func instant(t *testing.T, s string) time.Duration {
	t.Helper()
	d, err := time.ParseDuration(strings.TrimSuffix(s, ","))
	if err != nil {
		t.Fatal(err)
	}
	return d
}

// TestNarrowingKeepsTheVerdict checks small random histories, valid and invalid. The
// verdict must be the same with and without the narrowing of open operations.
func TestNarrowingKeepsTheVerdict(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		for range 30 {
			told := drawHistory(rt)
			verdict := func(narrow func([]*Op) []*Op) porcupine.CheckResult {
				ops := narrow(copies(told))
				return runPorcupine(newMailboxModel(ops).model(), ops, time.Minute)
			}
			plain := verdict(slices.Clip[[]*Op])
			for name, narrow := range map[string]func([]*Op) []*Op{"bound": boundOpen, "delay": delayOpen, "merge": mergeOpen, "all": simplifyMailbox} {
				if got := verdict(narrow); got != plain {
					rt.Fatalf("%v, and %v with %s: %v", plain, got, name, told)
				}
			}
		}
	})
}

func copies(ops []*Op) []*Op {
	list := make([]*Op, len(ops))
	for i, o := range ops {
		list[i] = new(*o)
		list[i].answer.mail.messages = slices.Clone(o.answer.mail.messages)
	}
	return list
}

// drawHistory draws a history of a mailbox. Its operations take effect one after the
// other. Some get no answer, and some of these have no effect. At the end, one answer
// may be changed to a wrong one.
func drawHistory(rt *rapid.T) []*Op {
	b := &mailboxModel{number: make(map[string]int), offsets: make([]uint64, 4), sent: make([]time.Duration, 4), expires: []time.Duration{forever, forever, forever, forever}}
	m := mailboxState{messages: string(make([]byte, 4))}
	endsNacked := rapid.Bool().Draw(rt, "an ack up to an offset ends nacked messages")
	var ops []*Op
	for i := range rapid.IntRange(3, 10).Draw(rt, "operations") {
		at := int64(10 * (i + 1))
		o := &Op{kind: rapid.SampledFrom([]kind{send, send, read, ack, nack}).Draw(rt, "kind"), client: i, id: "box"}
		o.call, o.ret = at-rapid.Int64Range(0, 25).Draw(rt, "before"), at+rapid.Int64Range(1, 25).Draw(rt, "after")
		o.mail.ttl, o.mail.limit = time.Hour, 1000
		slot := rapid.IntRange(0, 3).Draw(rt, "message")
		if o.kind != read {
			o.mail.ids, o.mail.slots = []string{fmt.Sprint("m", slot)}, []int{slot}
		}
		if other := (slot + 1) % 4; (o.kind == ack || o.kind == nack) && rapid.Bool().Draw(rt, "two") {
			o.mail.ids, o.mail.slots = append(o.mail.ids, fmt.Sprint("m", other)), append(o.mail.slots, other)
		}
		if o.kind == ack && m.last > 0 && rapid.Bool().Draw(rt, "up to an offset") { // beyond the last one it is refused
			o.mail.ids, o.mail.slots = nil, nil
			o.mail.upTo, o.mail.givenBack = rapid.Uint64Range(1, m.last).Draw(rt, "offset"), endsNacked
		}
		o.verdict = open
		lost := o.kind != read && rapid.IntRange(0, 2).Draw(rt, "lost") == 0
		if lost {
			o.ret, o.until = never, forever
		}
		if !lost || rapid.Bool().Draw(rt, "done") {
			m = applyAnswered(b, m, o, !lost)
		}
		ops = append(ops, o)
	}
	if lie := rapid.IntRange(0, 2*len(ops)).Draw(rt, "lie"); lie < len(ops) && ops[lie].verdict == decided {
		a := &ops[lie].answer.mail
		a.done, a.pending = a.done+1, max(0, a.pending-1)
		if len(a.messages) > 0 {
			a.messages = a.messages[1:]
		}
	}
	return ops
}

// applyAnswered applies an operation to the model and sets its answer.
func applyAnswered(b *mailboxModel, m mailboxState, o *Op, answered bool) mailboxState {
	before := m
	switch o.kind {
	case send:
		if i := o.mail.slots[0]; m.messageState(i) == absent {
			b.offsets[i] = m.last + 1
			m, _ = b.applySend(m, o)
			o.answer.mail.offset, o.answer.mail.state = b.offsets[i], "pending"
		} else {
			o.answer.duplicate = true
			o.answer.mail.offset, o.answer.mail.state = b.offsets[i], m.messageState(i).String()
		}
	case read:
		o.answer.mail.until = math.MaxUint64
		for i, offset := range b.offsets {
			if f := m.messageState(i); f.isPending() {
				o.answer.mail.messages = append(o.answer.mail.messages, message{id: fmt.Sprint("m", i), slot: i, offset: offset, attempts: f.attempts()})
			}
		}
		slices.SortFunc(o.answer.mail.messages, func(x, y message) int { return int(x.offset) - int(y.offset) })
	case ack, nack:
		if len(o.mail.slots) > 0 && m.knowsNone(o.mail.slots) {
			o.answer.code = wire.CodeMessageNotFound
			break
		}
		if o.kind == ack {
			m, _ = b.applyAck(m, o)
		} else {
			m, _ = b.applyNack(m, o)
		}
		for i := range m.messages {
			if m.messageState(i) == before.messageState(i) {
				continue
			}
			o.answer.mail.done++
			if m.messageState(i) == dead {
				o.answer.mail.dead++
			}
		}
	}
	for i := range m.messages {
		if o.kind != read && messageState(m.messages[i]).isPending() {
			o.answer.mail.pending++
		}
	}
	if o.verdict = decided; !answered {
		o.verdict, o.answer = open, answer{}
	}
	return m
}

// TestLeaseHistoryOfAnOutageIsDecided reads the history of a lease during an outage, in
// which fourteen grants got no answer and the last one took effect. When they were
// tried at every place up to the end, there was no verdict within two minutes.
func TestLeaseHistoryOfAnOutageIsDecided(t *testing.T) {
	ops := readHistory(t, "grants.txt", parseLease)
	p := partitions(map[string][]*Op{"a": ops}, nil)[0]
	if got := decide(p.model, p.ops, time.Now().Add(20*time.Second)); got != porcupine.Ok {
		t.Errorf("%v, want %v", got, porcupine.Ok)
	}
	wrong := parseLease(t, "9000 to 9001, 1h6m to 1h6m, client 1: list a → epoch 1240 seq 0")
	p = partitions(map[string][]*Op{"a": append(ops, wrong)}, nil)[0]
	if got := decide(p.model, p.ops, time.Now().Add(time.Second)); got == porcupine.Ok {
		t.Error("an epoch of before comes back, and that may be")
	}
}

// replaced holds the epoch that each of these epochs replaced. The text of a grant does
// not contain it.
var replaced = map[uint64]uint64{1258: 1247, 1264: 1258, 1268: 1264, 1272: 1268, 1291: 1290}

// parseLease parses a line that writeText wrote for a lease.
func parseLease(t *testing.T, line string) *Op {
	t.Helper()
	o := &Op{verdict: decided}
	asked, said := o.heard(t, line)
	words := strings.Fields(asked)
	switch o.kind {
	case grant:
		o.terms.Key, o.terms.TTL = strings.Trim(words[3], `"`), instant(t, words[5])
	case renew:
		o.epoch, o.seq = figure(t, words[3]), figure(t, words[5])
	case leave:
		o.epoch = figure(t, words[3])
	}
	o.saidOfLease(t, strings.Fields(said))
	return o
}

func (o *Op) saidOfLease(t *testing.T, words []string) {
	t.Helper()
	a := &o.answer
	switch words[0] {
	case "?":
		o.verdict, o.terms.IfAbsent = open, o.client == 1 // the text does not contain IfAbsent, either; without it the history would be easy to decide
	case "gone":
	case "duplicate":
		a.holding, a.duplicate = holding{o.epoch, o.seq}, true
	case "epoch":
		a.holding = holding{figure(t, words[1]), figure(t, words[3])}
		a.revision, a.replaced = a.epoch, replaced[a.epoch]
	case string(wire.CodeIDTaken), string(wire.CodeSuperseded):
		a.code, a.current, o.terms.IfAbsent = wire.Code(words[0]), figure(t, words[1]), true
	case string(wire.CodeLeaseEnded):
		a.code, a.certificate = wire.CodeLeaseEnded, &certificate{cause: words[1], epoch: figure(t, words[3]), seq: figure(t, words[5])}
	default:
		a.certificate = &certificate{cause: words[0], epoch: figure(t, words[2]), seq: figure(t, words[4])}
	}
}

// TestGuessesExplainEachEpoch has two epochs that no answered grant made, and three
// grants without an answer.
func TestGuessesExplainEachEpoch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := &script{New(), t}
		for i := range 2 {
			s.Grant(i, "a", Terms{TTL: ttl})
		}
		s.recordRead(7, 0)
		s.Grant(2, "a", Terms{TTL: ttl})
		s.answerSuperseded(s.Renew(0, "a", 7, 1), 8)
		leases, _, _, _ := s.snapshot()
		ops := partitions(leases, nil)[0].ops
		var got []string
		for guess := range guessHistories(ops) {
			said := ""
			for _, o := range guess {
				if o.kind == grant {
					said += fmt.Sprint(o.client, " made ", o.answer.epoch, "; ")
				}
			}
			got = append(got, said)
		}
		want := "[1 made 7; 2 made 8;  1 made 7; 0 made 8;  0 made 7; 2 made 8;  0 made 7; 1 made 8; ]"
		if fmt.Sprint(got) != want {
			t.Errorf("got %v, want %v", got, want)
		}
	})
}
