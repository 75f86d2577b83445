package consul

import (
	"cmp"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/internal/budget"
	"github.com/rollcall/rollcall/api/internal/codec"
	"github.com/rollcall/rollcall/internal/memory"
)

const (
	turnWithin       = 10 * time.Second // for the turn to render an answer
	maxCachedBytes   = 64 << 20
	maxSelectedBytes = 32 << 20
	maxAnswerTexts   = 64 << 20 // bytes of the strings in one answer
	agentCacheShare  = 16       // an agent keeps this many times less
	cacheOverhead    = 256      // bytes that an entry of a cache takes beside its key and value
)

// answer is an encoded result. It never changes.
type answer struct {
	index       uint64
	status      int
	contentType string
	body        []byte
	empty       bool
	hash        string
	outputs     uint64 // deferredOutputs.countChanges before it was rendered
	digest      uint64 // of its selection, if it has one
}

// answers keeps encoded answers while their index stays the same. One answer with a filter and
// one without are rendered at a time, so that readers cannot take all processors, and slow
// filters delay only each other.
type answers struct {
	turn, filterTurn chan struct{}
	bodies           cache[answer]
	selections       cache[selection] // changed only with filterTurn
}

func newAnswers(onAgent bool, limit memory.Limit) *answers {
	c := &answers{turn: make(chan struct{}, 1), filterTurn: make(chan struct{}, 1)}
	c.bodies.limit, c.selections.limit = limit.Buffer(maxCachedBytes), limit.Buffer(maxSelectedBytes)
	if onAgent {
		c.bodies.limit, c.selections.limit = maxCachedBytes/agentCacheShare, maxSelectedBytes/agentCacheShare
	}
	return c
}

// inTurn calls f when it is the turn of r.
func (c *answers) inTurn(r *request, f func() error) error {
	turn := c.turn
	if r.isFiltered() {
		turn = c.filterTurn
	}
	select {
	case turn <- struct{}{}:
		defer func() { <-turn }()
		return f()
	case <-r.Context().Done():
		return r.Context().Err()
	case <-time.After(turnWithin):
		return fmt.Errorf("%w: too many different queries", api.ErrOverloaded)
	}
}

// mirrorSource is the source of the queries that read the mirror.
type mirrorSource struct{ f *frontend }

func (s mirrorSource) check(status api.Status, empty bool) error {
	return s.f.backend.checkMirror(status, empty)
}

func (s mirrorSource) watch(r *request, q queryRoute, after uint64) (position, error) {
	if q.byListing { // whatever it selects: the client may go on to read instances that do not match
		return s.f.mirror.watchTopic(topicNames), nil
	}
	at := s.f.mirror.watchTopic(q.topic)
	if q.rows == nil || !r.isFiltered() {
		return at, nil
	}
	key := r.cacheKey(at.era)
	selected := s.f.answers.selections.get(key)
	if !selected.isCurrent(at.index, after) {
		err := s.f.answers.inTurn(r, func() (err error) {
			if selected = s.f.answers.selections.get(key); !selected.isCurrent(at.index, after) {
				selected, _, _, err = s.f.refreshSelection(r, q, after)
			}
			return err
		})
		if err != nil {
			return at, err
		}
	}
	at.index = selected.index
	return at, nil
}

func (s mirrorSource) render(r *request, q queryRoute, old *answer) (*answer, error) {
	switch {
	case q.rows != nil && r.isFiltered():
		return s.f.renderSelection(r, q, old)
	case q.byListing && len(r.nodeMeta()) > 0:
		q.topic, q.part = topicNames, (*mirror).copyInstances
	}
	return s.f.renderView(r, q, s.f.mirror.viewTopic(r, q))
}

var errOverdrawn = errors.New("the caller has to wait for its budget again")

// shareAnswer returns a kept answer that is not older than a position, or else renders and keeps one.
func (f *frontend) shareAnswer(r *request, q queryRoute, at position) (a *answer, kept bool, err error) {
	key, outputs := r.cacheKey(at.era), f.outputs.countChanges()
	lookUp := func() bool {
		a = f.answers.bodies.get(key)
		kept = a != nil && a.index >= at.index && (!q.deferred || a.outputs >= outputs)
		return kept
	}
	if lookUp() {
		return a, true, nil
	}
	if err := f.holdOf(r).Reserve(r.Context(), budget.Page); err != nil {
		return nil, false, err
	}
	err = f.answers.inTurn(r, func() (err error) {
		if lookUp() {
			return nil
		}
		if r.hold.IsOverdrawn() { // by the answers that were rendered meanwhile
			return errOverdrawn
		}
		if a, err = q.source.render(r, q, a); err == nil {
			a.outputs = outputs
			f.answers.bodies.put(key, a, len(a.body))
			r.hold.ForceShared(len(a.body), a)
		}
		return err
	})
	if errors.Is(err, errOverdrawn) {
		r.hold.Release()
		return f.shareAnswer(r, q, at)
	}
	return a, kept, err
}

func (f *frontend) renderView(r *request, q queryRoute, v *view) (*answer, error) {
	if q.deferred {
		f.outputs.showIn(v.instances)
		f.outputs.showIn(v.hosts)
	}
	res, err := q.render(r, v)
	if err != nil {
		return nil, err
	}
	a := &answer{index: v.index, status: cmp.Or(res.status, http.StatusOK), empty: res.empty, hash: res.hash, contentType: "application/json"}
	if text, ok := res.value.(string); ok {
		a.contentType, a.body = plainText, []byte(text)
		return a, nil
	}
	if codec.TextsSize(res.value) > maxAnswerTexts {
		return nil, badRequest("The response would have more than %d MiB: narrow the request with ?tag or ?filter", maxAnswerTexts>>20)
	}
	a.body, err = r.encodeJSON(res.value)
	return a, err
}

// cacheKey has everything but the index on which the body of an answer depends.
type cacheKey struct {
	era     uint64
	request string
}

func (r *request) cacheKey(era uint64) cacheKey {
	parts := url.Values{"name": {r.name}, "node-meta": r.nodeMeta(), "text": {strconv.FormatBool(r.wantsText())}}
	for _, name := range []string{"tag", "passing", "filter", "pretty"} {
		parts[name] = r.params[name]
	}
	return cacheKey{era, r.Pattern + "?" + parts.Encode()}
}

// cache keeps values up to a number of bytes.
type cache[V any] struct {
	limit int

	mu    sync.Mutex // protects all below
	byKey map[cacheKey]cached[V]
	bytes int
}

type cached[V any] struct {
	value *V
	size  int
}

// get returns the value of a key, or nil.
func (c *cache[V]) get(key cacheKey) *V {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.byKey[key].value
}

// put adds a value, and drops arbitrary others to make room for it.
func (c *cache[V]) put(key cacheKey, value *V, size int) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.byKey == nil {
		c.byKey = make(map[cacheKey]cached[V])
	}
	size += len(key.request) + cacheOverhead
	c.bytes += size - c.byKey[key].size
	delete(c.byKey, key)
	for other, entry := range c.byKey {
		if c.bytes <= c.limit {
			break
		}
		c.bytes -= entry.size
		delete(c.byKey, other)
	}
	c.byKey[key] = cached[V]{value, size}
}
