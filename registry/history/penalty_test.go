package history

import (
	"math"
	"testing"

	"pgregory.net/rapid"
)

func TestFlapping(t *testing.T) {
	type step struct {
		kind  EventType
		after uint64 // minutes
	}
	for name, tt := range map[string]struct {
		steps []step
		wait  uint64 // minutes
		want  bool
	}{
		"nothing":                  {nil, 0, false},
		"one expiry":               {[]step{{EventExpired, 0}}, 0, false},
		"two at once":              {[]step{{EventExpired, 0}, {EventExpired, 0}}, 0, true},
		"two, minutes apart":       {[]step{{EventExpired, 0}, {EventExpired, 5}}, 0, false},
		"three, minutes apart":     {[]step{{EventExpired, 0}, {EventExpired, 5}, {EventExpired, 5}}, 0, true},
		"three take-overs":         {[]step{{EventReplaced, 0}, {EventReplaced, 0}, {EventReplaced, 0}}, 0, false},
		"four of leaves and those": {[]step{{EventReplaced, 0}, {EventLeft, 0}, {EventReplaced, 0}, {EventLeft, 0}}, 0, true},
		"an operator's doing":      {[]step{{EventEvicted, 0}, {EventEvicted, 0}, {EventEvicted, 0}}, 0, false},
		"below 2,000 it goes on":   {[]step{{EventExpired, 0}, {EventExpired, 0}}, 20, true},
		"until 750":                {[]step{{EventExpired, 0}, {EventExpired, 0}}, 22, false},
		"and then starts anew":     {[]step{{EventExpired, 0}, {EventExpired, 0}, {EventExpired, 22}}, 0, false},
		"an event that is no flap": {[]step{{EventExpired, 0}, {EventExpired, 0}, {EventUpdated, 1}}, 20, true},
	} {
		t.Run(name, func(t *testing.T) {
			var p penalty
			for _, s := range tt.steps {
				p = p.decayed(s.after * 60_000).afterEvent(s.kind)
			}
			if got := p.decayed(tt.wait * 60_000); got.flapping != tt.want {
				t.Errorf("%+v", got)
			}
		})
	}
}

func TestPenaltyHasACeiling(t *testing.T) {
	var p penalty
	for range 100 {
		p = p.afterEvent(EventExpired)
	}
	const hour = 60 * 60_000
	if p.points != pointsMax || !p.decayed(hour-1).flapping || p.decayed(hour+hour/60).flapping {
		t.Errorf("%+v", p)
	}
	if left := p.decayed(math.MaxUint64); left != (penalty{}) {
		t.Errorf("%+v after all time", left)
	}
}

// The integer arithmetic differs from the exact decay by less than a hundredth.
func TestPenaltyHalves(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		p := penalty{points: rapid.Uint16Max(pointsMax).Draw(t, "points")}
		ms := rapid.Uint64Range(0, 10*pointsHalfMS).Draw(t, "ms")
		want := float64(p.points) * math.Exp2(-float64(ms)/pointsHalfMS)
		if got := float64(p.decayed(ms).points); math.Abs(got-want) > 1+float64(p.points)/100 {
			t.Fatalf("%d points after %d ms: %g, want %g", p.points, ms, got, want)
		}
	})
}
