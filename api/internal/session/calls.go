package session

import (
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/internal/budget"
	"github.com/rollcall/rollcall/api/internal/params"
)

// call is a request in flight.
type call struct {
	rid    rid
	op     string
	weight int
	ns, id string        // of the lease or mailbox that the request names
	beat   params.Beat   // only of a heartbeat
	step   time.Duration // only of a registration; see arrival.commitStep
	hold   *budget.Hold  // of a read's response
}

// calls holds the requests in flight of one session, and the rids that its requests and
// open watches use. A request is known by its token, which is its index in
// slots. The session's mu guards calls.
type calls struct {
	slots   []call
	free    []uint64         // tokens of unused slots
	watches []rid            // rids of open watches
	rids    map[rid]struct{} // every rid in use; nil while there are few requests
}

// fewCalls is the number of slots up to which a rid is searched for in slots instead of
// a map. Longer slots are freed when no request is in flight, so that an idle session
// takes little memory.
const fewCalls = 8

// add adds a request and returns its token, or false if its rid is in use.
func (cs *calls) add(q call) (token uint64, ok bool) {
	if cs.inUse(q.rid) {
		return 0, false
	}
	if n := len(cs.free); n > 0 {
		token, cs.free = cs.free[n-1], cs.free[:n-1]
		cs.slots[token] = q
	} else {
		token = uint64(len(cs.slots))
		cs.slots = append(cs.slots, q)
	}
	cs.indexRID(q.rid)
	return token, true
}

// inUse reports whether a request or an open watch has this rid.
func (cs *calls) inUse(r rid) bool {
	if cs.rids != nil {
		_, used := cs.rids[r]
		return used
	}
	for i := range cs.slots {
		if q := &cs.slots[i]; q.op != "" && q.rid == r {
			return true
		}
	}
	return slices.Contains(cs.watches, r)
}

// indexRID adds the rid of a new request to rids, and builds rids once there are more
// than fewCalls slots.
func (cs *calls) indexRID(r rid) {
	if cs.rids == nil && len(cs.slots) > fewCalls {
		cs.rids = make(map[rid]struct{})
		for i := range cs.slots {
			if q := &cs.slots[i]; q.op != "" {
				cs.rids[q.rid] = struct{}{}
			}
		}
		for _, of := range cs.watches {
			cs.rids[of] = struct{}{}
		}
	}
	if cs.rids != nil {
		cs.rids[r] = struct{}{}
	}
}

// finish removes a request that is being answered. Its rid is free again, unless the
// request opened a watch, which keeps it.
func (cs *calls) finish(token uint64, watch bool) call {
	q := cs.slots[token]
	cs.slots[token] = call{}
	cs.free = append(cs.free, token)
	if watch {
		cs.watches = append(cs.watches, q.rid)
	} else {
		delete(cs.rids, q.rid)
	}
	if len(cs.free) == len(cs.slots) && (watch || len(cs.slots) > fewCalls) { // watches end the burst with which a client begins
		cs.slots, cs.free, cs.rids = nil, nil, nil
	}
	return q
}

// releaseRID frees the rid of a watch that has ended.
func (cs *calls) releaseRID(r rid) {
	cs.watches = slices.DeleteFunc(cs.watches, func(of rid) bool { return of == r })
	delete(cs.rids, r)
}
