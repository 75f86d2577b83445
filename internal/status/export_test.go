package status

import (
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

// World is for the tests of the metrics, whose package imports this one.
type World = world

func NewWorld(t testing.TB) *World { return newWorld(t) }

func (w *world) Play(script string) { w.play(script) }

// Running and Restarted return the snapshots of a node that has followed the script, and of one that starts now.
func (w *world) Running() func() *Snapshot { return w.follower.Snapshot }

func (w *world) Restarted() func() *Snapshot {
	f := NewFollower(w.View, w.incidents.Snapshot)
	f.StartCounting()
	return f.Snapshot
}

func (w *world) InTrouble() []wire.Thing { return w.list(Query{Limit: 100, Trouble: true}) }
