package receivers

import (
	"bytes"
	"context"
	"encoding/json"
	"maps"
	"slices"
	"time"

	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/incident/notify"
)

const (
	// A state is committed after each message, and every refreshEvery to show that its receiver exists.
	refreshEvery = time.Hour

	// The state of a receiver that the leader lacks is kept for keepOthers, in case that is a mistake.
	keepOthers = 24 * time.Hour
	maxOthers  = 64
)

// record is the replicated state of a receiver.
type record struct {
	notify.State
	SavedAt time.Time `json:"saved_at"`
	Trouble trouble   `json:"trouble,omitzero"`
}

// stateOf returns the state of a receiver, if it has one that is valid. One that is ahead of the
// cursor was committed across a restore.
func stateOf(stored *ledger.Snapshot, name string) (r record, ok bool) {
	err := json.Unmarshal(stored.Receivers[name], &r)
	return r, err == nil && r.Step <= stored.Cursor.Step
}

// save commits the sender's state, unless a later leader has got further, or a restore has made it
// void. It reports whether that is done.
func (w *worker) save(ctx context.Context) bool {
	stored, next := w.Node.Stored(), record{w.sender.State(), time.Now().UTC(), w.trouble}
	if old, ok := stateOf(stored, w.Name); ok && old.Step > next.Step || !stored.Continues(w.seen) {
		return true
	}
	data, _ := json.Marshal(next) // never fails
	_, err := w.Node.Commit(ctx, stored.SetReceiver(w.Name, data))
	return err == nil && bytes.Equal(w.Node.Stored().Receivers[w.Name], data)
}

// pruneStates deletes old states of receivers that are not in the list, and returns the names of the remaining ones.
func (g *Group) pruneStates(ctx context.Context, list []*Receiver) (others []string) {
	stored := g.Node.Stored()
	savedAt := map[string]time.Time{}
	for name := range stored.Receivers {
		if !slices.ContainsFunc(list, func(r *Receiver) bool { return r.Name == name }) {
			r, _ := stateOf(stored, name)
			savedAt[name] = r.SavedAt
		}
	}
	for i, name := range slices.SortedFunc(maps.Keys(savedAt), func(a, b string) int { return savedAt[b].Compare(savedAt[a]) }) {
		if i < maxOthers && time.Since(savedAt[name]) < keepOthers {
			others = append(others, name)
		} else if _, err := g.Node.Commit(ctx, stored.SetReceiver(name, nil)); err != nil {
			break // the next call tries again
		}
	}
	return others
}
