// Package snapshot reads the leases with which a watch begins, in parts of bounded size
// that equal watches share.
package snapshot

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"
	"golang.org/x/time/rate"

	"github.com/rollcall/rollcall/api/internal/budget"
	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/query"
	"github.com/rollcall/rollcall/registry/watch"
)

// Snapshot lists the leases that are alive at one revision. It is read from the replica
// in parts, each when the client is ready for it, so its memory does not depend on the
// number of leases. The seq and timing of a lease are those at which its part was read.
type Snapshot struct {
	reader   *Reader
	payer    budget.Caller
	filter   watch.Filter
	AsCBOR   bool
	Revision uint64
	from     position     // of the next part
	held     *Part        // see Take
	rest     []wire.Lease // of a lookup, for its next parts
	size     int          // of the part that was read last, in bytes
}

// Next returns the next part, which the caller releases. The error is a
// [watch.CompactedError] if the events since the snapshot's revision are no longer
// kept.
func (sn *Snapshot) Next() (*Part, error) {
	if p := sn.Take(); p != nil {
		return p, nil
	}
	sn.reader.awaitPace(sn.size)
	next := sn.reader.nextPart
	if sn.isLookup() {
		next = sn.reader.nextOfLookup
	}
	p, err := next(sn)
	if err != nil {
		return nil, err
	}
	sn.from, sn.size = p.next, len(p.Raw)
	return p, nil
}

// Take returns the first part if the snapshot holds it, or else nil. The caller releases it.
func (sn *Snapshot) Take() (p *Part) {
	p, sn.held = sn.held, nil
	return p
}

// EventType returns the type of the events that the parts are.
func (sn *Snapshot) EventType() string {
	if sn.filter.View == watch.ViewOwners {
		return wire.EventOwners
	}
	return wire.EventSnapshot
}

// Part is one part of a snapshot, encoded as a wire.Snapshot or wire.OwnersEvent. It counts against
// the budget of its client, which releases it once it is written.
type Part struct {
	*sharedPart
	hold budget.Hold
}

// sharedPart is a part that all clients who ask for the same share.
type sharedPart struct {
	ready  chan struct{} // closed when the fields up to More are set
	err    error
	readAt time.Time
	Raw    []byte // JSON or CBOR, without a newline

	Revision uint64
	next     position     // of the next part
	More     bool         // more parts follow
	rest     []wire.Lease // of a lookup: the leases of those parts
}

// memory returns about how many bytes the part keeps alive.
func (p *sharedPart) memory() int {
	const largestLease = 24 << 10
	return len(p.Raw) + len(p.rest)*largestLease
}

// HandOver passes what the part holds of its client's budget to an empty hold.
func (p *Part) HandOver(to *budget.Hold) { *to, p.hold = p.hold, budget.Hold{} }

// Encoded returns the part as a value that encodes to itself.
func (p *Part) Encoded(asCBOR bool) any {
	if asCBOR {
		return cbor.RawMessage(p.Raw)
	}
	return json.RawMessage(p.Raw)
}

const (
	// maxPartAge is how long a part is kept for other clients. Its expires_in_ms may be
	// wrong by that much.
	maxPartAge = 500 * time.Millisecond
	// maxKeptPartBytes limits the parts that are kept for other clients.
	maxKeptPartBytes = 16 << 20
	// maxPartBytes ends a part of leases with large meta early.
	maxPartBytes = 1 << 20
	// partReserve is reserved while a part is read.
	partReserve = 2 * maxPartBytes
)

// Reader reads the parts of all snapshots. Many watches may begin at once, such as
// after a failover. So only a few parts are read at a time, which keeps writes and
// renewals from waiting for the replica, and equal requests share a part, which bounds
// memory.
type Reader struct {
	*ops.Service
	turns chan struct{} // holds a token for each part that is being read
	pace  *rate.Limiter // of large parts, in bytes

	mu sync.Mutex // guards the fields below
	// waiting has the first parts that wait for their turn, by question. An equal request
	// may share such a part, because the replica has not been read for it yet.
	waiting   map[string]*sharedPart
	parts     map[string]*sharedPart // all other parts, by partKey
	kept      []keptPart             // finished parts, the oldest first
	keptBytes int                    // size of kept
}

type keptPart struct {
	key string
	*sharedPart
}

// NewReader returns a reader with an empty cache.
func NewReader(s *ops.Service) *Reader {
	return &Reader{
		Service: s, turns: make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2)), pace: newPace(),
		waiting: make(map[string]*sharedPart), parts: make(map[string]*sharedPart),
	}
}

// Begin begins a snapshot at a revision that is not older than the call. Take or Next must
// follow, since the snapshot may hold its first part.
func (s *Reader) Begin(payer budget.Caller, f watch.Filter, asCBOR bool) (*Snapshot, error) {
	sn := &Snapshot{reader: s, payer: payer, filter: f, AsCBOR: asCBOR}
	p, err := s.firstPart(sn)
	if err != nil {
		return nil, err
	}
	if sn.Revision, sn.size = p.Revision, len(p.Raw); sn.holds(p.sharedPart) {
		sn.held, sn.rest = p, p.rest
	} else {
		s.Release(p) // Next finds the part in the cache
	}
	return sn, nil
}

// holds reports whether a snapshot keeps its first part. A lookup cannot be read again later, and
// a short list can then leave in the same write as the response to its watch.
func (sn *Snapshot) holds(first *sharedPart) bool {
	const shortList = 16 << 10 // bytes
	return sn.isLookup() || !first.More && len(first.Raw) <= shortList
}

// question identifies the filter and the encoding of a snapshot.
func (sn *Snapshot) question() params.ListKey {
	f := &sn.filter
	lists := sha256.Sum256(params.ListKey{byte(f.View)}.With(f.IDs...).With("").With(f.Owners...)) // the cache keeps its keys
	return params.ListKey(lists[:]).With(f.NS, f.Service, f.ID, f.Prefix, strconv.FormatBool(f.Personal), strconv.FormatBool(sn.AsCBOR)).With(f.Tags...)
}

// firstPart returns the first part of a new snapshot.
func (s *Reader) firstPart(sn *Snapshot) (*Part, error) {
	key := string(sn.question())
	return s.sharePart(sn, s.waiting, key, func(p *sharedPart) {
		s.readInTurn(p, sn, func() {
			delete(s.waiting, key)
			s.trimKept()
		})
		if !sn.holds(p) {
			s.keepPart(sn.partKey(p.Revision), p)
		}
	})
}

// nextPart returns the part that follows those that sn has read.
func (s *Reader) nextPart(sn *Snapshot) (*Part, error) {
	key := sn.partKey(sn.Revision)
	return s.sharePart(sn, s.parts, key, func(p *sharedPart) {
		s.readInTurn(p, sn, func() {})
		s.keepPart(key, p)
	})
}

// sharePart returns the part with a key in parts, and calls read if there is none yet. The client
// first gets its reservation, so that no other waits for its budget.
func (s *Reader) sharePart(sn *Snapshot, parts map[string]*sharedPart, key string, read func(*sharedPart)) (*Part, error) {
	p, done := &Part{hold: s.Budgets.Lists.For(sn.payer)}, false
	defer func() {
		if !done { // reading may panic, too
			p.hold.Release()
		}
	}()
	for p.sharedPart == nil {
		reads := false
		s.mu.Lock()
		if found := parts[key]; found != nil && (!notify.Closed(found.ready) || found.err == nil && time.Since(found.readAt) < maxPartAge) {
			p.sharedPart = found
		} else if reads = !p.hold.IsEmpty(); reads {
			p.sharedPart = &sharedPart{ready: make(chan struct{}), Revision: sn.Revision}
			parts[key] = p.sharedPart
		}
		s.mu.Unlock()
		switch {
		case reads:
			read(p.sharedPart)
		case p.sharedPart != nil:
			p.hold.Release() // for the next client, which may share the part, too
		default:
			if err := p.hold.Reserve(context.Background(), partReserve); err != nil {
				return nil, err
			}
		}
	}
	if <-p.ready; p.err != nil {
		return nil, p.err
	}
	if err := p.hold.Settle(context.Background(), p.memory(), p.sharedPart); err != nil {
		return nil, err
	}
	done = true
	return p, nil
}

// partKey identifies the next part of a snapshot at this revision.
func (sn *Snapshot) partKey(revision uint64) string {
	return string(binary.BigEndian.AppendUint64(sn.question().With(strconv.Itoa(sn.from.owner), sn.from.after), revision))
}

var errPartFailed = errors.New("a part of a snapshot could not be read")

// readInTurn reads a part when it has a turn. It calls begin with mu held, before it reads the
// replica.
func (s *Reader) readInTurn(p *sharedPart, sn *Snapshot, begin func()) {
	s.turns <- struct{}{}
	p.err = errPartFailed // in case that reading panics
	defer func() {
		close(p.ready)
		<-s.turns
	}()
	s.mu.Lock()
	begin()
	s.mu.Unlock()
	p.err = s.readPart(p, sn)
	p.readAt = time.Now()
}

// keepPart keeps a part for requests that follow soon.
func (s *Reader) keepPart(key string, p *sharedPart) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.parts[key] = p
	s.kept = append(s.kept, keptPart{key, p})
	s.keptBytes += len(p.Raw)
	s.trimKept()
}

// trimKept removes the parts that are too old or beyond maxKeptPartBytes. The caller holds mu.
func (s *Reader) trimKept() {
	most := s.Limits.Memory.Buffer(maxKeptPartBytes)
	for len(s.kept) > 0 && (s.keptBytes > most || time.Since(s.kept[0].readAt) >= maxPartAge) {
		old := s.kept[0]
		s.kept[0] = keptPart{}
		s.kept = s.kept[1:]
		s.keptBytes -= len(old.Raw)
		if s.parts[old.key] == old.sharedPart {
			delete(s.parts, old.key)
		}
	}
}

// Release ends the use of a part, which may be nil.
func (*Reader) Release(p *Part) {
	if p != nil {
		p.hold.Release()
	}
}

// readPart reads and encodes a part. While the replica is at the snapshot's
// revision, that is a plain query; later, addRowsAt restores the leases as of that
// revision.
func (s *Reader) readPart(p *sharedPart, sn *Snapshot) error {
	if sn.isLookup() {
		return s.readLookup(p, sn)
	}
	l := render.NewRows()
	defer l.Release()
	present := true
	s.Node.View(func(replica *registry.Replica, mono time.Duration) {
		if p.Revision == 0 {
			p.Revision = replica.Revision()
		}
		if present = p.Revision == replica.Revision(); present {
			_ = sn.fillPart(p, l, func(q query.Query) (n int, page query.Page, _ error) { // cannot fail
				n = len(l.List)
				l.List, page = replica.Query().Rows(q, mono, l.List)
				return len(l.List) - n, page, nil
			})
		}
	})
	if !present {
		err := sn.fillPart(p, l, func(q query.Query) (int, query.Page, error) { return s.addRowsAt(l, q, p.Revision) })
		if err != nil {
			return err
		}
	}
	if id := sn.filter.ID; id != "" && len(l.List) > 0 && l.List[0].ID() != id { // the query returned the first id with this prefix
		l.List = l.List[:0]
	}
	raw, err := s.encodePart(p, l, sn.AsCBOR)
	p.Raw = raw
	return err
}

// addRowsAt adds a page as of a revision to l, and returns the number of its rows. When much has
// happened since, it takes several short views of the replica.
func (s *Reader) addRowsAt(l *render.Rows, q query.Query, revision uint64) (n int, page query.Page, err error) {
	at, before := query.NewPageAt(q, revision), len(l.List)
	for done, kept := false, true; !done && kept; {
		s.Node.View(func(replica *registry.Replica, mono time.Duration) {
			if l.List, page, done, kept = replica.Query().StepRowsAt(at, mono, l.List); !kept {
				err = &watch.CompactedError{After: revision, Oldest: replica.History().OldestEvent()}
			}
		})
	}
	return len(l.List) - before, page, err
}

// encodePart encodes a wire.Snapshot.
func (s *Reader) encodePart(p *sharedPart, l *render.Rows, asCBOR bool) ([]byte, error) {
	if asCBOR {
		body := wire.Snapshot{Revision: p.Revision, Type: wire.EventSnapshot, Leases: l.Leases(s.RTTs), More: p.More}
		return encode(body, asCBOR)
	}
	b := make([]byte, 0, l.Size(nil))
	b = strconv.AppendUint(append(b, `{"revision":`...), p.Revision, 10)
	b = l.AppendJSON(append(b, `,"type":"`+wire.EventSnapshot+`",`+beforeLeases...), nil, s.RTTs)
	return append(strconv.AppendBool(append(b, afterLeases...), p.More), '}'), nil
}

func encode(body any, asCBOR bool) ([]byte, error) {
	if asCBOR {
		return codec.MarshalCBOR(body)
	}
	return codec.EncodeJSONValue(body)
}

// query returns the query for the first part. A single id is queried as the first one
// with that prefix.
func (sn *Snapshot) query() query.Query {
	f := &sn.filter
	q := query.Query{NS: f.NS, Service: f.Service, Prefix: f.Prefix, Tags: f.Tags, Personal: f.Personal, Limit: wire.MaxLimit}
	if f.ID != "" && strings.HasPrefix(f.ID, f.Prefix) {
		q.Prefix, q.Limit = f.ID, 1
	}
	return q
}
