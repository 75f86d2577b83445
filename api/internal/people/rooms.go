// Package people serves the view people of a watch: one entry for each person in a room, first as a
// snapshot and then as differences.
//
// A node keeps one merged roster for each watched room. A viewer only remembers which roster its
// client has, and gets the difference to the latest one when it asks. So a slow client has no backlog.
package people

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/feed"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/registry/watch"
)

// Rooms has the watched rooms of a node. A room exists until its last viewer closes.
type Rooms struct {
	service *ops.Service

	mu      sync.Mutex // guards the fields below; it is taken before the lock of a room
	byName  map[roomName]*room
	viewers int
}

type roomName struct{ ns, service string }

// NewRooms returns an empty set of rooms.
func NewRooms(s *ops.Service) *Rooms { return &Rooms{service: s, byName: make(map[roomName]*room)} }

// Open is [feed.Opener.Open] for this view. It needs Request.Wake. The snapshot is at least as new as the returned revision.
func (rs *Rooms) Open(q feed.Request) (feed.Feed, uint64, error) {
	revision, _ := rs.service.Revisions()
	name := roomName{strings.Clone(q.Filter.NS), strings.Clone(q.Filter.Service)}
	rs.mu.Lock()
	defer rs.mu.Unlock()
	if rs.viewers >= backend.SessionWatches(rs.service.Limits.Sessions) {
		return nil, 0, fmt.Errorf("%w: %d watches of people are open", backend.ErrOverloaded, rs.viewers)
	}
	r := rs.byName[name]
	if r == nil || r.failed() {
		var err error
		if r, err = newRoom(rs.service.Node, name, revision); err != nil {
			return nil, 0, fmt.Errorf("%w: %w", backend.ErrOverloaded, err)
		}
		rs.byName[name] = r
	}
	v := &viewer{rooms: rs, room: r, wake: q.Wake, opened: revision, cursor: cursor{from: unknown, to: unknown, cbor: q.CBOR}}
	r.add(v)
	rs.viewers++
	return v, revision, nil
}

// viewer is the feed of one watch.
type viewer struct {
	rooms  *Rooms
	room   *room
	wake   func()
	opened uint64 // the revision that its snapshot must cover
	ready  atomic.Bool
	cursor cursor // only the reader uses it
}

func (v *viewer) wakeReader() {
	if !v.ready.Swap(true) {
		v.wake()
	}
}

func (*viewer) Begin() error          { return nil }
func (*viewer) Wait() <-chan struct{} { return nil }
func (v *viewer) Ready() bool         { return v.ready.Load() }

func (v *viewer) Filter() watch.Filter {
	return watch.Filter{NS: v.room.ns, Service: v.room.service, View: watch.ViewPeople}
}

// Next returns at most one event.
func (v *viewer) Next(limit watch.Limit) ([]feed.Event, uint64, error) {
	v.ready.Store(false)
	p, more, err := v.room.nextPart(v)
	if p == nil {
		return nil, v.cursor.from.revision, err
	}
	if limit.Strict && len(p.Raw) > limit.Bytes {
		v.ready.Store(true)
		return nil, 0, watch.ErrTooLarge
	}
	if v.cursor = p.next; more {
		v.wakeReader()
	}
	return []feed.Event{p.Event}, v.cursor.from.revision, nil
}

func (v *viewer) Close() {
	rs, r := v.rooms, v.room
	rs.mu.Lock()
	defer rs.mu.Unlock()
	rs.viewers--
	if last := r.remove(v); last && rs.byName[r.roomName] == r {
		delete(rs.byName, r.roomName)
	}
}
