//go:build !planted

package node

import "github.com/rollcall/rollcall/registry"

// faults stands in for the planted bugs, which only a build with the tag planted contains.
// The compiler inlines the stubs below and removes the branches that depend on them.
type faults struct {
	registry registry.Faults // has no effect in this build
}

func (*Node) plantedBeat(_, _ string, _, _ uint64) (result registry.BeatResult, revision uint64, wrong bool) {
	return result, 0, false
}

func (*Node) plantedAck(registry.Command) (result registry.Result, wrong bool) { return result, false }

func (*faults) lostError() func(error) error { return nil }

func (*faults) readsStale() bool { return false }
