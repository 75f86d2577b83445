package registry

import (
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/policy"
)

const (
	CascadeStep    = cascadeStep
	EntryVersion   = entryVersion
	HiddenPrefix   = hiddenPrefix
	KindCheck      = kindCheck
	KindPatch      = kindPatch
	KindRenew      = kindRenew
	MaxBeatResults = maxBeatResults
	MaxSkips       = maxSkips
	MetaKey        = metaKey
	WallStepBack   = wallStepBack
)

var FillBeats = fillBeats

func EncodeCommand(c Command) []byte { return c.encode(nil) }

// BareMeta returns the meta record of a state, without what the list of topics adds.
func BareMeta(shared core.State) []byte {
	s := newState()
	s.core, s.topics = shared, nil
	return s.appendMeta(nil)
}

func (s *State) AppendMeta(dst []byte) []byte         { return s.appendMeta(dst) }
func (s *State) CountSkips() int                      { return len(s.skips.newest) }
func (s *State) ForgetAllEvents()                     { s.history.ForgetAllEvents() }
func (s *State) IsAdHoc(ns string) bool               { return s.isAdHoc(ns) }
func (s *State) LastPinged(ns, id string) lease.Lease { return s.lastPinged(ns, id) }
func (s *State) PolicyLimits() *policy.Limits         { return s.policy.Limits() }
