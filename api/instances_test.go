package api_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/expiry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

// stage changes the leases of a node's default namespace.
type stage struct {
	*node
	*client
}

func newStage(t *testing.T, keep registry.Retention) stage {
	n, c := newServer(t)
	n.do(&registry.Serve{Term: 1, ClusterID: "c1", Retention: keep})
	return stage{n, c}
}

func (s stage) apply(cmd registry.Command) registry.Result {
	s.t.Helper()
	result := s.node.do(cmd)
	if result.Code != core.OK {
		s.t.Fatalf("%+v: code %d", cmd, result.Code)
	}
	return result
}

func (s stage) start(id string, spec lease.Spec) uint64 {
	s.t.Helper()
	return s.apply(&registry.Grant{NS: "default", ID: id, TTL: 3_600_000, Spec: spec}).Lease.Epoch
}

func (s stage) epochOf(id string) (epoch uint64) {
	s.View(func(r *registry.Replica, _ time.Duration) {
		l, _ := r.Leases().Get("default", id)
		epoch = l.Epoch
	})
	return epoch
}

// put brings a live id into a state, one second later.
func (s stage) put(id, state string) {
	s.t.Helper()
	s.advance(time.Second)
	epoch := s.epochOf(id)
	switch state {
	case "left", "failed":
		s.apply(&registry.Leave{NS: "default", ID: id, Epoch: epoch, Failed: state == "failed"})
	case "evicted":
		s.apply(&registry.Evict{NS: "default", ID: id})
	case "expired":
		s.apply(&registry.Expire{Term: 1, Expirations: []expiry.Expiration{{Epoch: epoch}}})
	case "held":
		s.holdLeases(epoch)
	case "critical":
		s.apply(&registry.Patch{NS: "default", ID: id, Epoch: epoch, State: new(lease.Draining), Check: &lease.CheckResult{Critical: true, Output: "disk full"}})
	case "updated":
		s.apply(&registry.Patch{NS: "default", ID: id, Epoch: epoch, Address: new(fmt.Sprint("host-", s.Revision()))})
	default:
		to, _ := lease.ParseState(state)
		s.apply(&registry.Patch{NS: "default", ID: id, Epoch: epoch, State: &to})
	}
}

func (s stage) fillBusyNamespace(events int) {
	for i := range events {
		s.grantFor("busy", fmt.Sprint("b", i), 3_600_000)
	}
}

// atSecond returns a time of the node's clock, for a query.
func atSecond(second int) string {
	return time.UnixMilli(wallStart + 1000*int64(second)).UTC().Format(time.RFC3339)
}

func secondOf(at wire.Time) int64 { return (int64(at) - wallStart) / 1000 }

func (s stage) listInstances(query string) wire.Instances {
	s.t.Helper()
	if !strings.Contains(query, "since=") {
		query += "&since=" + atSecond(-1)
	}
	return into[wire.Instances](s.client.do("GET", "/v1/instances?"+query, "").is(200))
}

func (s stage) wantInstances(query, want string) {
	s.t.Helper()
	list := s.listInstances(query)
	var got string
	for _, in := range list.Instances {
		got += in.ID + ":" + in.State + " "
	}
	if got += fmt.Sprint("of ", list.Total); got != want {
		s.t.Errorf("%s:\n got %s\nwant %s", query, got, want)
	}
}

func (s stage) wantPeriods(query, want string) {
	s.t.Helper()
	in := s.listInstances(query).Instances[0]
	var got []string
	if in.KeptSince != 0 {
		got = append(got, fmt.Sprint("kept since ", secondOf(in.KeptSince)))
	}
	for _, p := range in.Periods {
		text := fmt.Sprintf("%s %d-", p.State, secondOf(p.From))
		if p.To != 0 {
			text += fmt.Sprint(secondOf(p.To), " ", p.Cause)
		}
		got = append(got, strings.TrimSpace(text))
	}
	if text := strings.Join(got, ", "); text != want {
		s.t.Errorf("%s:\n got %s\nwant %s", query, text, want)
	}
}

func TestInstancesThatNeedAttentionComeFirst(t *testing.T) {
	s := newStage(t, registry.Retention{})
	for i := 1; i <= 11; i++ {
		s.start(fmt.Sprint("w", i), lease.Spec{Service: "web", Tags: []string{fmt.Sprint("t", i%2)}, Owner: fmt.Sprint("o", i%3)})
	}
	s.start("loner", lease.Spec{})
	s.grantFor("other", "foreign", 60_000)
	for _, step := range []string{"w1 left", "w3 expired", "w4 failed", "w5 evicted", "w6 draining", "w7 held", "w8 critical", "w11 expired"} {
		id, state, _ := strings.Cut(step, " ")
		s.put(id, state)
	}
	s.start("w11", lease.Spec{Service: "api"})
	for query, want := range map[string]string{
		"service=web":                                "w5:evicted w4:failed w3:expired w8:critical w7:held w6:draining w2:alive w9:alive w10:alive w1:left of 10",
		"service=web&offset=2&limit=2":               "w3:expired w8:critical of 10",
		"service=web&offset=10":                      "of 10",
		"service=":                                   "loner:alive of 1",
		"service=none":                               "of 0",
		"state=alive":                                "loner:alive w2:alive w9:alive w10:alive w11:alive of 5",
		"state=dead,critical":                        "w5:evicted w4:failed w3:expired w8:critical of 4",
		"state=left&state=draining":                  "w6:draining w1:left of 2",
		"owner=o0&tag=t1":                            "w3:expired w9:alive of 2",
		"owner=o1&since=" + atSecond(100):            "w4:failed w7:held w10:alive of 3",
		"ns=other&since=2026-01-01T00:00:00%2B02:00": "foreign:alive of 1",
	} {
		s.wantInstances(query, want)
	}
	want := "map[alive:3 critical:1 draining:1 evicted:1 expired:1 failed:1 held:1 left:1]"
	if list := s.listInstances("service=web&state=critical"); fmt.Sprint(list.States) != want || list.Instances[0].Check.Output != "disk full" {
		t.Errorf("got %+v", list)
	}
	if back := s.listInstances("service=api").Instances[0]; !back.Certificate.Died() {
		t.Errorf("an id that is back has lost its end record: %+v", back)
	}
}

func TestDeadInstanceOutlivesItsEvents(t *testing.T) {
	s := newStage(t, registry.Retention{History: history.Limits{EventMax: 10}})
	s.start("pay-1", lease.Spec{Service: "pay", Address: "10.0.0.1", Port: 80, Tags: []string{"eu"}, Meta: []lease.Pair{{Key: "zone", Value: "a"}}})
	s.start("steady", lease.Spec{Service: "steady"})
	s.start("changed", lease.Spec{Service: "changed"})
	s.put("pay-1", "expired")
	s.put("changed", "draining")
	s.advance(time.Second)
	s.fillBusyNamespace(20)
	list := s.listInstances("service=pay")
	in := list.Instances[0]
	if in.State != "expired" || in.Address != "10.0.0.1" || in.Port != 80 || !slices.Equal(in.Tags, []string{"eu"}) || (*in.Certificate.Meta)["zone"] != "a" {
		t.Errorf("got %+v", in)
	}
	if secondOf(list.Window.KeptSince) != 3 {
		t.Errorf("window %+v", list.Window)
	}
	s.wantPeriods("service=pay", "kept since 3, alive 0-1 expired")
	s.wantPeriods("service=steady&since="+atSecond(1), "alive 0-")
	s.wantPeriods("service=changed", "kept since 3, draining 3-")
}

func TestInstancePeriodsFollowItsEvents(t *testing.T) {
	s := newStage(t, registry.Retention{})
	s.start("a", lease.Spec{})
	for _, state := range []string{"updated", "critical", "alive", "held", "expired"} {
		s.put("a", state)
	}
	for range 2 {
		s.advance(time.Second)
		s.start("a", lease.Spec{})
	}
	s.put("a", "draining")
	s.put("a", "failed")
	s.wantPeriods("", "alive 0-2, critical 2-3, alive 3-4, held 4-5 expired, alive 6-7 replaced, alive 7-8, draining 8-9 failed")
	s.wantPeriods("since="+atSecond(7), "alive 7-8, draining 8-9 failed")
	s.wantPeriods("since="+atSecond(10), "")
}

func TestInstancePeriodsAreBounded(t *testing.T) {
	s := newStage(t, registry.Retention{})
	s.start("chatty", lease.Spec{Service: "chatty"})
	for range 200 {
		s.put("chatty", "updated")
	}
	s.wantPeriods("service=chatty", "kept since 73, alive 73-")
	for range 50 {
		s.start("flappy", lease.Spec{Service: "flappy"})
		s.put("flappy", "expired")
	}
	in := s.listInstances("service=flappy").Instances[0]
	if len(in.Periods) != 32 || secondOf(in.Periods[31].To) != 250 || in.KeptSince != in.Periods[0].From || !in.Flapping {
		t.Errorf("got %+v", in)
	}
}

func TestChildrenAreListedUnderTheirParent(t *testing.T) {
	s := newStage(t, registry.Retention{})
	parent := lease.Parent{ID: "host", Epoch: s.start("host", lease.Spec{Service: "hosts"})}
	for _, id := range []string{"c1", "c2", "c3"} {
		s.start(id, lease.Spec{Service: "jobs", Parent: parent})
	}
	s.put("c3", "failed")
	s.wantInstances("", "c3:failed host:alive of 2")
	s.wantInstances("service=jobs", "c3:failed c1:alive c2:alive of 3")
	s.wantInstances("parent=host", "c3:failed c1:alive c2:alive of 3")
	if host, child := s.listInstances("service=hosts").Instances[0], s.listInstances("parent=host").Instances[0]; host.Children != 2 || child.Parent != "host" {
		t.Errorf("parent %+v, child %+v", host, child)
	}
	s.put("host", "expired")
	s.wantInstances("", "host:expired c3:failed of 2")
	s.wantInstances("parent=host", "c1:expired c2:expired c3:failed of 3")
	if states := s.listInstances("").States; states["expired"] != 3 {
		t.Errorf("the states leave out children: %v", states)
	}
}

func TestParentHidesNoChildInAnotherState(t *testing.T) {
	s := newStage(t, registry.Retention{})
	s.start("old", lease.Spec{Parent: lease.Parent{ID: "host", Epoch: s.start("host", lease.Spec{})}})
	s.put("host", "expired")
	parent := lease.Parent{ID: "host", Epoch: s.start("host", lease.Spec{})}
	s.start("well", lease.Spec{Parent: parent})
	s.wantInstances("", "old:expired host:alive of 2")
	s.put("host", "draining")
	s.wantInstances("state=alive", "well:alive of 1")
}

func TestPagesOfALargeServiceHaveEveryInstanceOnce(t *testing.T) {
	const count = 5000 // several steps of leases, and of end records
	s := newStage(t, registry.Retention{})
	for i := range count {
		if s.start(fmt.Sprint("w", i), lease.Spec{Service: "web"}); i < count/2 {
			s.apply(&registry.Evict{NS: "default", ID: fmt.Sprint("w", i)})
		}
	}
	for _, offset := range []int{0, 1023, 2490, 4980} {
		list := s.listInstances(fmt.Sprint("service=web&limit=20&offset=", offset))
		if list.Total != count || list.States["evicted"] != count/2 || len(list.Instances) != 20 {
			t.Fatalf("offset %d: %d of %d, %v", offset, len(list.Instances), list.Total, list.States)
		}
		for i, in := range list.Instances {
			if in.ID != fmt.Sprint("w", offset+i) {
				t.Fatalf("%s is at %d", in.ID, offset+i)
			}
		}
	}
}
