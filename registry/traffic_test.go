package registry

import (
	"reflect"
	"testing"

	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

func TestPreviousTrafficReachesOnlyFollowersThatKnowIt(t *testing.T) {
	before := lease.Lease{ID: "a", State: lease.Alive, Spec: lease.Spec{Port: 80, Meta: []lease.Pair{{Key: "load", Value: "7"}, {Key: "weight", Value: "3"}}}}
	moved, loaded := before, before
	moved.Spec.Port, loaded.Spec.Meta = 81, before.Spec.Meta[1:]

	var s State
	s.core.Rules = core.PreviousRules - 1
	if got := s.previousTraffic(&before, &moved); got != nil {
		t.Errorf("an earlier release would close its link at %+v", got)
	}

	s.core.Rules = core.PreviousRules
	if got := s.previousTraffic(&before, &loaded); got != nil {
		t.Errorf("other meta are no traffic, but got %+v", got)
	}

	want := &lease.Lease{State: lease.Alive, Spec: lease.Spec{Port: 80, Meta: before.Spec.Meta[1:]}}
	got, err := DecodeResults(AppendResults(nil, []Result{{Previous: s.previousTraffic(&before, &moved)}}))
	if err != nil || !reflect.DeepEqual(got, []Result{{Previous: want}}) {
		t.Errorf("got %+v, %v, want the previous lease %+v", got, err, want)
	}
}
