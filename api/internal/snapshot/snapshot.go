// Package snapshot reads the leases with which a watch begins, in parts of bounded size
// that equal watches share.
package snapshot

import (
	"crypto/sha256"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/fxamacker/cbor/v2"
	"golang.org/x/time/rate"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/internal/render"
	"github.com/rollcall/rollcall/api/internal/tenancy"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/notify"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/watch"
)

// Snapshot lists the leases that are alive at one revision. It is read from the replica
// in parts, each when the client is ready for it, so its memory does not depend on the
// number of leases. The seq and timing of a lease are those at which its part was read.
type Snapshot struct {
	reader   *Reader
	tenant   tenancy.Tenant
	filter   watch.Filter
	AsCBOR   bool
	Revision uint64
	from     position // of the next part
	held     *Part    // see Take
	size     int      // of the part that was read last, in bytes
}

// Next returns the next part, which the caller releases. The error is a
// [watch.CompactedError] if the events since the snapshot's revision are no longer
// kept.
func (sn *Snapshot) Next() (*Part, error) {
	if p := sn.Take(); p != nil {
		return p, nil
	}
	sn.reader.awaitPace(sn.size)
	p, err := sn.reader.nextPart(sn)
	if err != nil {
		return nil, err
	}
	sn.from, sn.size = p.next, len(p.Raw)
	return p, nil
}

// Take returns the only part of a snapshot that cannot be read again later, or else nil. The caller
// releases it.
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

// Part is one part of a snapshot, encoded as a wire.Snapshot or wire.OwnersEvent. Clients that
// ask for the same share it. Each releases it once it is written.
type Part struct {
	ready  chan struct{} // closed when the fields up to More are set
	err    error
	readAt time.Time
	tenant tenancy.Tenant // the part counts for the tenant that asked first
	Raw    []byte         // JSON or CBOR, without a newline

	Revision uint64
	next     position // of the next part
	More     bool     // more parts follow

	users int // clients that use the part, and 1 for the cache; guarded by Reader.mu
}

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
	// maxKeptPartBytes limits the parts that are kept for other clients. maxPartBytes
	// limits those and the parts that are being written to clients; above it, the next
	// part has to wait.
	maxKeptPartBytes = 16 << 20
	maxPartBytes     = 64 << 20
	// partMemoryTimeout is how long a part may wait to be read, for its turn and for
	// memory.
	partMemoryTimeout = 5 * time.Second
)

// Reader reads the parts of all snapshots. Many watches may begin at once, such as
// after a failover. So only a few parts are read at a time, which keeps writes and
// renewals from waiting for the replica, and equal requests share a part, which bounds
// memory.
type Reader struct {
	*ops.Service
	turns chan struct{} // holds a token for each part that is being read
	pace  *rate.Limiter // of large parts, in bytes

	mu          sync.Mutex             // guards the fields below
	memoryFreed sync.Cond              // signalled when bytes falls
	bytes       int                    // size of all parts that are kept or in use
	byTenant    map[tenancy.Tenant]int // the same for each tenant that has any
	// waiting has the first parts that wait for their turn, by question. An equal request
	// may share such a part, because the replica has not been read for it yet.
	waiting   map[string]*Part
	parts     map[string]*Part // all other parts, by partKey
	kept      []keptPart       // finished parts, the oldest first
	keptBytes int              // size of kept
}

type keptPart struct {
	key string
	*Part
}

var partPool = tenancy.Pool{Name: "bytes of snapshots", Size: maxPartBytes - maxKeptPartBytes}

// NewReader returns a reader with an empty cache.
func NewReader(s *ops.Service) *Reader {
	r := &Reader{
		Service: s, turns: make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2)), pace: newPace(),
		waiting: make(map[string]*Part), parts: make(map[string]*Part), byTenant: make(map[tenancy.Tenant]int),
	}
	r.memoryFreed.L = &r.mu
	return r
}

// Begin begins a snapshot at a revision that is not older than the call. Take or Next must
// follow, since the snapshot may hold its first part.
func (s *Reader) Begin(tenant tenancy.Tenant, f watch.Filter, asCBOR bool) (*Snapshot, error) {
	sn := &Snapshot{reader: s, tenant: tenant.Whole(), filter: f, AsCBOR: asCBOR}
	p, err := s.firstPart(sn)
	if err != nil {
		return nil, err
	}
	if sn.Revision, sn.size = p.Revision, len(p.Raw); sn.isLookup() {
		sn.held = p
	} else {
		s.Release(p) // Next finds the part in the cache
	}
	return sn, nil
}

// question identifies the filter and the encoding of a snapshot.
func (sn *Snapshot) question() params.ListKey {
	f := &sn.filter
	lists := sha256.Sum256(params.ListKey{byte(f.View)}.With(f.IDs...).With("").With(f.Owners...)) // the cache keeps its keys
	return params.ListKey(lists[:]).With(f.NS, f.Service, f.ID, f.Prefix, strconv.FormatBool(sn.AsCBOR)).With(f.Tags...)
}

// firstPart returns the first part of a new snapshot.
func (s *Reader) firstPart(sn *Snapshot) (*Part, error) {
	key := string(sn.question())
	s.mu.Lock()
	p, joined := s.waiting[key]
	if !joined {
		p = &Part{ready: make(chan struct{}), users: 1}
		s.waiting[key] = p
	}
	p.users++
	s.mu.Unlock()
	if !joined {
		s.readInTurn(p, sn, func() { delete(s.waiting, key) })
		if sn.isLookup() {
			s.Release(p) // the cache's use
		} else {
			s.keepPart(sn.partKey(p.Revision), p)
		}
	}
	return s.awaitPart(p)
}

// nextPart returns the part that follows those that sn has read.
func (s *Reader) nextPart(sn *Snapshot) (*Part, error) {
	key := sn.partKey(sn.Revision)
	s.mu.Lock()
	p, shared := s.parts[key]
	if shared = shared && (!notify.Closed(p.ready) || p.err == nil && time.Since(p.readAt) < maxPartAge); !shared {
		p = &Part{ready: make(chan struct{}), users: 1, Revision: sn.Revision}
		s.parts[key] = p
	}
	p.users++
	s.mu.Unlock()
	if !shared {
		s.readInTurn(p, sn, func() {})
		s.keepPart(key, p)
	}
	return s.awaitPart(p)
}

// partKey identifies the next part of a snapshot at this revision.
func (sn *Snapshot) partKey(revision uint64) string {
	return string(binary.BigEndian.AppendUint64(sn.question().With(strconv.Itoa(sn.from.owner), sn.from.after), revision))
}

// awaitPart waits until a part has been read. That takes a turn, memory, for which it
// waits until partMemoryTimeout at most, and the replica's lock.
func (s *Reader) awaitPart(p *Part) (*Part, error) {
	<-p.ready
	if p.err != nil {
		s.Release(p)
		return nil, p.err
	}
	return p, nil
}

var errPartFailed = errors.New("a part of a snapshot could not be read")

// readInTurn reads a part when it has a turn and there is memory for it. It calls begin
// with mu held, before it reads the replica.
func (s *Reader) readInTurn(p *Part, sn *Snapshot, begin func()) {
	// Counted from before the turn, so that parts that wait for memory time out together.
	refuseAt := time.Now().Add(partMemoryTimeout)
	room := s.awaitTurn(sn.tenant, refuseAt)
	p.tenant = sn.tenant
	p.err = errPartFailed // in case that reading panics
	defer func() {
		s.mu.Lock()
		s.countBytes(p.tenant, len(p.Raw))
		s.mu.Unlock()
		close(p.ready)
		<-s.turns
	}()
	s.mu.Lock()
	begin()
	s.mu.Unlock()
	if room {
		p.err = s.readPart(p, sn)
	} else {
		p.err = fmt.Errorf("%w: too many watches are beginning, and their clients read slowly", backend.ErrOverloaded)
	}
	p.readAt = time.Now()
}

// countBytes adds to the size of all parts. The caller holds mu.
func (s *Reader) countBytes(tenant tenancy.Tenant, n int) {
	s.bytes += n
	if s.byTenant[tenant] += n; s.byTenant[tenant] == 0 {
		delete(s.byTenant, tenant)
	}
}

// awaitTurn takes a turn, and reports whether there was memory for a part by refuseAt. It does
// not hold the turn while it waits for memory, which another tenant may still have.
func (s *Reader) awaitTurn(tenant tenancy.Tenant, refuseAt time.Time) bool {
	fits := func() bool { return s.bytes <= maxPartBytes }
	if shares := s.Shares; shares.Limits(tenant) {
		// The size of a part is known only afterwards, so a tenant overshoots its share. The higher
		// total keeps that from blocking the others. All kept parts may be this tenant's.
		share := maxKeptPartBytes + int(shares.Share(partPool))
		fits = func() bool { return s.byTenant[tenant] <= share && s.bytes <= 2*maxPartBytes }
	}
	for {
		s.turns <- struct{}{}
		s.mu.Lock()
		if ok := fits(); ok || !time.Now().Before(refuseAt) {
			s.mu.Unlock()
			return ok
		}
		<-s.turns
		s.awaitMemory(fits, refuseAt)
		s.mu.Unlock()
	}
}

// awaitMemory waits until fits returns true, or until refuseAt. The caller holds mu.
func (s *Reader) awaitMemory(fits func() bool, refuseAt time.Time) {
	over := false
	timer := time.AfterFunc(time.Until(refuseAt), func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		over = true
		s.memoryFreed.Broadcast()
	})
	defer timer.Stop()
	for !fits() && !over {
		s.memoryFreed.Wait()
	}
}

// keepPart keeps a part for requests that follow soon, and removes kept parts that are
// too old or beyond maxKeptPartBytes.
func (s *Reader) keepPart(key string, p *Part) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.parts[key] = p
	s.kept = append(s.kept, keptPart{key, p})
	s.keptBytes += len(p.Raw)
	for len(s.kept) > 0 && (s.keptBytes > maxKeptPartBytes || time.Since(s.kept[0].readAt) >= maxPartAge) {
		old := s.kept[0]
		s.kept[0] = keptPart{}
		s.kept = s.kept[1:]
		s.keptBytes -= len(old.Raw)
		if s.parts[old.key] == old.Part {
			delete(s.parts, old.key)
		}
		s.releaseLocked(old.Part)
	}
}

// Release ends the use of a part, which may be nil.
func (s *Reader) Release(p *Part) {
	if p == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.releaseLocked(p)
}

// releaseLocked is Release for a caller that holds mu.
func (s *Reader) releaseLocked(p *Part) {
	if p.users--; p.users == 0 {
		s.countBytes(p.tenant, -len(p.Raw))
		s.memoryFreed.Broadcast()
	}
}

// readPart reads and encodes a part. While the replica is at the snapshot's
// revision, that is a plain query; later, addRowsAt restores the leases as of that
// revision.
func (s *Reader) readPart(p *Part, sn *Snapshot) error {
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
			_ = sn.fillPart(p, func(q registry.Query) (n int, page registry.Page, _ error) { // cannot fail
				n = len(l.List)
				l.List, page = replica.Rows(q, mono, l.List)
				return len(l.List) - n, page, nil
			})
		}
	})
	if !present {
		err := sn.fillPart(p, func(q registry.Query) (int, registry.Page, error) { return s.addRowsAt(l, q, p.Revision) })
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
func (s *Reader) addRowsAt(l *render.Rows, q registry.Query, revision uint64) (n int, page registry.Page, err error) {
	at, before := registry.NewPageAt(q, revision), len(l.List)
	for done, kept := false, true; !done && kept; {
		s.Node.View(func(replica *registry.Replica, mono time.Duration) {
			if l.List, page, done, kept = replica.StepRowsAt(at, mono, l.List); !kept {
				err = &watch.CompactedError{After: revision, Oldest: replica.OldestEvent()}
			}
		})
	}
	return len(l.List) - before, page, err
}

// encodePart encodes a wire.Snapshot.
func (s *Reader) encodePart(p *Part, l *render.Rows, asCBOR bool) ([]byte, error) {
	if asCBOR {
		body := wire.Snapshot{Revision: p.Revision, Type: wire.EventSnapshot, Leases: l.Leases(s.RTTs), More: p.More}
		return encode(body, asCBOR)
	}
	b := make([]byte, 0, l.Size(nil))
	b = strconv.AppendUint(append(b, `{"revision":`...), p.Revision, 10)
	b = l.AppendJSON(append(b, `,"type":"`+wire.EventSnapshot+`","leases":[`...), nil, s.RTTs)
	return append(strconv.AppendBool(append(b, `],"more":`...), p.More), '}'), nil
}

func encode(body any, asCBOR bool) ([]byte, error) {
	if asCBOR {
		return codec.MarshalCBOR(body)
	}
	return codec.EncodeJSONValue(body)
}

// query returns the query for the first part. A single id is queried as the first one
// with that prefix.
func (sn *Snapshot) query() registry.Query {
	f := &sn.filter
	q := registry.Query{NS: f.NS, Service: f.Service, Prefix: f.Prefix, Tags: f.Tags, Limit: wire.MaxLimit}
	if f.ID != "" && strings.HasPrefix(f.ID, f.Prefix) {
		q.Prefix, q.Limit = f.ID, 1
	}
	return q
}

// Users returns how many clients use a part, plus 1 while the cache keeps it.
func (s *Reader) Users(p *Part) int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return p.users
}
