package membership

import "testing"

func TestLeaderWithoutAVoteStepsDown(t *testing.T) {
	v := healthy()
	all(here("n4", "a"), server("n4/a", false))(&v)
	v.Self, v.RecentlyHandedOver = "n4/a", true
	if got := Plan(v); got.Verb != StepDown || got.To != "n1/a" {
		t.Errorf("got %+v, want a handover to n1", got)
	}

	v.Deferred = map[string]bool{"n1/a": true, "n2/a": true, "n3/a": true}
	if got := Plan(v); got.Verb != Demote || got.ServerID != v.Self {
		t.Errorf("after all handovers have failed: got %+v, want its own demotion", got)
	}
}
