package loadgen

import (
	"encoding/json"
	"reflect"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

func TestRegistrationsMatchTheirBodies(t *testing.T) {
	for _, full := range []bool{false, true} {
		s := leaseTemplate{service: "bench", ttl: time.Minute, full: full}
		for _, n := range []int{0, 255, 9_999_999} {
			var got wire.Registration
			if err := json.Unmarshal(s.body(n), &got); err != nil || !reflect.DeepEqual(got, s.registration(n)) {
				t.Errorf("%s: got %+v, %v; want %+v", s.body(n), got, err, s.registration(n))
			}
			if got.Service != "bench" || got.TTLMS != 60_000 || full && (got.Port == 0 || len(got.Tags) != 2 || len(got.Meta) != 1) {
				t.Errorf("registration %+v", got)
			}
			if id := s.leaseID("bench-abcdefgh-", n); full && len(id) != fullID || len(id) > wire.MaxID {
				t.Errorf("id %s", id)
			}
		}
	}
	s := leaseTemplate{full: true}
	if a, b := s.registration(1).Address, s.registration(256).Address; a != "10.0.0.1" || b != "10.0.1.0" {
		t.Errorf("addresses %s, %s", a, b)
	}
}

func TestZeroFieldsTakeTheirDefaults(t *testing.T) {
	got := withDefaults(WatchConfig{Target: Target{NS: "other"}, Watchers: 3}, WatchDefaults())
	want := WatchDefaults()
	if want.NS, want.Watchers = "other", 3; !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

func TestPathsNameTheNamespace(t *testing.T) {
	c := newConn(t.Context(), newTarget("http://x"), 0)
	for _, test := range []struct{ ns, query, want string }{
		{wire.DefaultNS, "?a=1", "/p?a=1"}, {"other", "", "/p?ns=other"}, {"other", "?a=1", "/p?a=1&ns=other"},
	} {
		if c.target.NS = test.ns; string(c.pathOf("/p", test.query)) != test.want {
			t.Errorf("got %s, want %s", c.path, test.want)
		}
	}
}
