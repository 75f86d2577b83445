package api

import (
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
	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/api/internal/tenancy"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/watch"
)

// snapshot lists the leases that are alive at one revision. It is read from the replica
// in parts, each when the client is ready for it, so its memory does not depend on the
// number of leases. The seq and timing of a lease are those at which its part was read.
type snapshot struct {
	snapshots *snapshots
	tenant    tenancy.Tenant
	filter    watch.Filter
	asCBOR    bool
	revision  uint64
	after     string // the last id of the previous part
}

// beginSnapshot begins a snapshot at a revision that is not older than the call.
func (s *Server) beginSnapshot(tenant tenancy.Tenant, f watch.Filter, asCBOR bool) (*snapshot, error) {
	sn := &snapshot{snapshots: s.snapshots, tenant: tenant, filter: f, asCBOR: asCBOR}
	p, err := s.snapshots.firstPart(sn)
	if err != nil {
		return nil, err
	}
	defer s.snapshots.release(p) // next finds the part in the cache
	sn.revision = p.revision
	return sn, nil
}

// next returns the next part, which the caller releases. The error is a
// [watch.CompactedError] if the events since the snapshot's revision are no longer
// kept.
func (sn *snapshot) next() (*part, error) {
	p, err := sn.snapshots.nextPart(sn)
	if err != nil {
		return nil, err
	}
	sn.after = p.lastID
	return p, nil
}

// part is one part of a snapshot, encoded as a wire.Snapshot. Clients that ask for the
// same share it. Each releases it once it is written.
type part struct {
	ready  chan struct{} // closed when the fields up to more are set
	err    error
	readAt time.Time
	tenant tenancy.Tenant // the part counts for the tenant that asked first
	raw    []byte         // JSON or CBOR, without a newline

	revision uint64
	lastID   string // the next part begins after this id
	more     bool   // more parts follow

	users int // clients that use the part, and 1 for the cache; guarded by snapshots.mu
}

// encoded returns the part as a value that encodes to itself.
func (p *part) encoded(asCBOR bool) any {
	if asCBOR {
		return cbor.RawMessage(p.raw)
	}
	return json.RawMessage(p.raw)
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

// snapshots reads the parts of all snapshots. Many watches may begin at once, such as
// after a failover. So only a few parts are read at a time, which keeps writes and
// renewals from waiting for the replica, and equal requests share a part, which bounds
// memory.
type snapshots struct {
	server *Server
	turns  chan struct{} // holds a token for each part that is being read

	mu          sync.Mutex             // guards the fields below
	memoryFreed sync.Cond              // signalled when bytes falls
	bytes       int                    // size of all parts that are kept or in use
	byTenant    map[tenancy.Tenant]int // the same for each tenant that has any
	// waiting has the first parts that wait for their turn, by question. An equal request
	// may share such a part, because the replica has not been read for it yet.
	waiting   map[string]*part
	parts     map[string]*part // all other parts, by partKey
	kept      []keptPart       // finished parts, the oldest first
	keptBytes int              // size of kept
}

type keptPart struct {
	key string
	*part
}

func newSnapshots(s *Server) *snapshots {
	sn := &snapshots{
		server: s, turns: make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2)),
		waiting: make(map[string]*part), parts: make(map[string]*part), byTenant: make(map[tenancy.Tenant]int),
	}
	sn.memoryFreed.L = &sn.mu
	return sn
}

// question identifies the filter and the encoding of a snapshot.
func (sn *snapshot) question() question {
	f := &sn.filter
	return question("snapshot").with(f.NS, f.Service, f.ID, f.Prefix, strconv.FormatBool(sn.asCBOR)).with(f.Tags...)
}

// firstPart returns the first part of a new snapshot.
func (s *snapshots) firstPart(sn *snapshot) (*part, error) {
	key := string(sn.question())
	s.mu.Lock()
	p, joined := s.waiting[key]
	if !joined {
		p = &part{ready: make(chan struct{}), users: 1}
		s.waiting[key] = p
	}
	p.users++
	s.mu.Unlock()
	if !joined {
		s.readInTurn(p, sn, func() { delete(s.waiting, key) })
		s.keepPart(sn.partKey(p.revision), p)
	}
	return s.awaitPart(p)
}

// nextPart returns the part that follows those that sn has read.
func (s *snapshots) nextPart(sn *snapshot) (*part, error) {
	key := sn.partKey(sn.revision)
	s.mu.Lock()
	p, shared := s.parts[key]
	if shared = shared && (!p.isReady() || p.err == nil && time.Since(p.readAt) < maxPartAge); !shared {
		p = &part{ready: make(chan struct{}), users: 1, revision: sn.revision}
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
func (sn *snapshot) partKey(revision uint64) string {
	return string(binary.BigEndian.AppendUint64(sn.question().with(sn.after), revision))
}

// awaitPart waits until a part has been read. That takes a turn, memory, for which it
// waits until partMemoryTimeout at most, and the replica's lock.
func (s *snapshots) awaitPart(p *part) (*part, error) {
	<-p.ready
	if p.err != nil {
		s.release(p)
		return nil, p.err
	}
	return p, nil
}

// isReady reports whether the part has been read.
func (p *part) isReady() bool {
	select {
	case <-p.ready:
		return true
	default:
		return false
	}
}

var errPartFailed = errors.New("a part of a snapshot could not be read")

// readInTurn reads a part when it has a turn and there is memory for it. It calls begin
// with mu held, before it reads the replica.
func (s *snapshots) readInTurn(p *part, sn *snapshot, begin func()) {
	// Counted from before the turn, so that parts that wait for memory time out together.
	refuseAt := time.Now().Add(partMemoryTimeout)
	room := s.awaitTurn(sn.tenant, refuseAt)
	p.tenant = sn.tenant
	p.err = errPartFailed // in case that reading panics
	defer func() {
		s.mu.Lock()
		s.countBytes(p.tenant, len(p.raw))
		s.mu.Unlock()
		close(p.ready)
		<-s.turns
	}()
	s.mu.Lock()
	begin()
	s.mu.Unlock()
	if room {
		p.err = s.server.readSnapshotPart(p, sn)
	} else {
		p.err = fmt.Errorf("%w: too many watches are beginning, and their clients read slowly", ErrOverloaded)
	}
	p.readAt = time.Now()
}

// countBytes adds to the size of all parts. The caller holds mu.
func (s *snapshots) countBytes(tenant tenancy.Tenant, n int) {
	s.bytes += n
	if s.byTenant[tenant] += n; s.byTenant[tenant] == 0 {
		delete(s.byTenant, tenant)
	}
}

// awaitTurn takes a turn, and reports whether there was memory for a part by refuseAt. It does
// not hold the turn while it waits for memory, which another tenant may still have.
func (s *snapshots) awaitTurn(tenant tenancy.Tenant, refuseAt time.Time) bool {
	fits := func() bool { return s.bytes <= maxPartBytes }
	if shares := s.server.shares; shares.Limits(tenant) {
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
func (s *snapshots) awaitMemory(fits func() bool, refuseAt time.Time) {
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
func (s *snapshots) keepPart(key string, p *part) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.parts[key] = p
	s.kept = append(s.kept, keptPart{key, p})
	s.keptBytes += len(p.raw)
	for len(s.kept) > 0 && (s.keptBytes > maxKeptPartBytes || time.Since(s.kept[0].readAt) >= maxPartAge) {
		old := s.kept[0]
		s.kept[0] = keptPart{}
		s.kept = s.kept[1:]
		s.keptBytes -= len(old.raw)
		if s.parts[old.key] == old.part {
			delete(s.parts, old.key)
		}
		s.releaseLocked(old.part)
	}
}

// release ends the use of a part, which may be nil.
func (s *snapshots) release(p *part) {
	if p == nil {
		return
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.releaseLocked(p)
}

// releaseLocked is release for a caller that holds mu.
func (s *snapshots) releaseLocked(p *part) {
	if p.users--; p.users == 0 {
		s.countBytes(p.tenant, -len(p.raw))
		s.memoryFreed.Broadcast()
	}
}

// readSnapshotPart reads and encodes a part. While the replica is at the snapshot's
// revision, that is a plain query; later, viewPage restores the leases as of that
// revision.
func (s *Server) readSnapshotPart(p *part, sn *snapshot) error {
	l := rowsLists.Get().(*rowsList)
	defer l.release()
	q := sn.query()
	advance := func(page *registry.Page) { p.lastID, p.more = page.Next, page.More && sn.filter.ID == "" }
	present := true
	s.node.View(func(replica *registry.Replica, mono time.Duration) {
		if p.revision == 0 {
			p.revision = replica.Revision()
		}
		if present = p.revision == replica.Revision(); present {
			var page registry.Page
			l.rows, page = replica.Rows(q, mono, l.rows)
			advance(&page)
		}
	})
	var past []wire.Lease
	if !present {
		err := s.viewPage(q, p.revision, func(page *registry.Page, replica *registry.Replica, mono time.Duration) {
			past = make([]wire.Lease, len(page.Leases))
			for i := range page.Leases {
				past[i] = s.showAsOf(&page.Leases[i], replica, mono)
			}
			advance(page)
		})
		if err != nil {
			return err
		}
	}
	if id := sn.filter.ID; id != "" { // the query returned the first id with this prefix
		if len(l.rows) > 0 && l.rows[0].ID() != id {
			l.rows = l.rows[:0]
		}
		if len(past) > 0 && past[0].ID != id {
			past = nil
		}
	}
	raw, err := s.encodePart(p, l, past, sn.asCBOR)
	p.raw = raw
	return err
}

// encodePart encodes a wire.Snapshot of current rows, or of past leases.
func (s *Server) encodePart(p *part, l *rowsList, past []wire.Lease, asCBOR bool) ([]byte, error) {
	if asCBOR || len(past) > 0 {
		body := wire.Snapshot{Revision: p.revision, Type: wire.EventSnapshot, Leases: append(s.showRows(l.rows), past...), More: p.more}
		if asCBOR {
			return codec.MarshalCBOR(body)
		}
		b, err := encodeJSON(body)
		return trimNewline(b), err
	}
	b := make([]byte, 0, pageHead+len(l.rows)*wholeSize)
	b = strconv.AppendUint(append(b, `{"revision":`...), p.revision, 10)
	b = s.appendRows(append(b, `,"type":"`+wire.EventSnapshot+`","leases":[`...), nil, l)
	return append(strconv.AppendBool(append(b, `],"more":`...), p.more), '}'), nil
}

// query returns the query for the next part. A single id is queried as the first one
// with that prefix.
func (sn *snapshot) query() registry.Query {
	f := &sn.filter
	q := registry.Query{NS: f.NS, Service: f.Service, Prefix: f.Prefix, Tags: f.Tags, After: sn.after, Limit: wire.MaxLimit}
	if f.ID != "" && strings.HasPrefix(f.ID, f.Prefix) {
		q.Prefix, q.Limit = f.ID, 1
	}
	return q
}

// showAsOf shows a lease as of a past revision. If it is still alive, it has its
// current seq and timing.
func (s *Server) showAsOf(l *registry.Lease, replica *registry.Replica, mono time.Duration) wire.Lease {
	now, lives := replica.Lease(l.NS, l.ID)
	if !lives || now.Epoch != l.Epoch {
		l.RenewedAt = max(l.RenewedAt, l.GrantedAt)
		return showLease(l, 0, nil)
	}
	l.Seq, l.RenewedAt, l.Renewals, l.Missed, l.Slot = now.Seq, now.RenewedAt, now.Renewals, now.Missed, now.Slot
	return s.showLive(l, replica, mono)
}
