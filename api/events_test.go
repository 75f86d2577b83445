package api_test

import (
	"fmt"
	"reflect"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/history"
	"github.com/rollcall/rollcall/registry/lease"
)

func (s stage) listEvents(query string) wire.Events {
	s.t.Helper()
	return into[wire.Events](s.client.do("GET", "/v1/events?"+query, "").is(200))
}

func (s stage) wantEvents(query, want string) {
	s.t.Helper()
	var got []string
	for _, e := range s.listEvents(query).Events {
		got = append(got, e.ID+":"+e.Type)
	}
	if text := strings.Join(got, " "); text != want {
		s.t.Errorf("%s:\n got %s\nwant %s", query, text, want)
	}
}

// playEvents ends leases in every way, at the seconds 1 to 8.
func (s stage) playEvents() {
	s.start("a", lease.Spec{Service: "web", Owner: "ann"})
	s.start("b", lease.Spec{Service: "web"})
	s.start("c", lease.Spec{Service: "pay", Tags: []string{"eu"}, Meta: []lease.Pair{{Key: "k", Value: "v"}}})
	s.start("d", lease.Spec{})
	for _, step := range []string{"a expired", "b left", "c critical", "c updated", "c failed", "d draining"} {
		id, state, _ := strings.Cut(step, " ")
		s.put(id, state)
	}
	s.advance(time.Second)
	s.start("d", lease.Spec{})
	s.put("d", "evicted")
}

func TestEventsAreFoundBesideABusyNamespace(t *testing.T) {
	s := newStage(t, registry.Retention{})
	s.playEvents()
	s.fillBusyNamespace(3000)
	for query, want := range map[string]string{
		"limit=3":                          "d:evicted d:replaced d:draining",
		"service=web":                      "b:left a:expired b:registered a:registered",
		"service=&type=registered,evicted": "d:evicted d:registered",
		"id=c":                             "c:left c:updated c:draining c:registered",
		"type=died":                        "d:evicted c:left a:expired",
		"type=critical,expired":            "c:draining a:expired",
		"type=died&until=" + atSecond(5):   "c:left a:expired",
		"since=" + atSecond(2) + "&until=" + atSecond(3): "c:draining b:left",
		"ns=empty": "",
	} {
		s.wantEvents(query, want)
	}
	if page := s.listEvents("limit=12"); len(page.Events) != 12 || page.NextCursor != "" || page.KeptSince != 0 {
		t.Errorf("%d events, cursor %q, kept since %d", len(page.Events), page.NextCursor, page.KeptSince)
	}
}

func TestEndsAreListedAfterTheirEventsWereDropped(t *testing.T) {
	s := newStage(t, registry.Retention{History: history.Limits{EventMax: 10}})
	s.playEvents()
	logged := s.listEvents("type=expired,left,replaced,evicted").Events
	s.fillBusyNamespace(20)
	made := s.listEvents("")
	if len(made.Events) != len(logged) || secondOf(made.KeptSince) != 8 {
		t.Fatalf("got %+v", made)
	}
	for i, e := range made.Events {
		want := logged[i]
		if e.Revision != want.Revision || e.Type != want.Type || e.Epoch != want.Epoch || e.At != want.At || e.Owner != want.Owner || !reflect.DeepEqual(e.Certificate, want.Certificate) {
			t.Errorf("from the end record %+v, from the log %+v", e, want)
		}
	}
	s.wantEvents("type=died&until="+atSecond(5), "c:left a:expired")
	s.wantEvents("service=web&id=b", "b:left")
	s.wantEvents("type=critical", "")
	if page := s.listEvents("since=" + atSecond(9)); page.KeptSince != 0 || len(page.Events) != 0 {
		t.Errorf("after the dropped events: %+v", page)
	}
}

func TestEventCursorNeitherRepeatsNorSkips(t *testing.T) {
	const count = 60
	s := newStage(t, registry.Retention{History: history.Limits{EventMax: 80}})
	parent := lease.Parent{ID: "host", Epoch: s.start("host", lease.Spec{})}
	for i := range count {
		spec := lease.Spec{}
		if i%3 == 0 { // end records of children are in a list of their own
			spec.Parent = parent
		}
		s.start(fmt.Sprint("w", i), spec)
		s.apply(&registry.Evict{NS: "default", ID: fmt.Sprint("w", i)})
	}
	next, cursor := count-1, ""
	for more := true; more; more = cursor != "" {
		page := s.listEvents("type=died&limit=7&cursor=" + cursor)
		for _, e := range page.Events {
			if e.ID != fmt.Sprint("w", next) {
				t.Fatalf("got %s, want w%d", e.ID, next)
			}
			next--
		}
		s.start("late", lease.Spec{}) // new events come, and old ones are dropped
		s.put("late", "expired")
		if cursor = page.NextCursor; cursor != "" {
			s.client.do("GET", "/v1/events?cursor="+cursor, "").invalid("cursor")
		}
	}
	if next != -1 {
		t.Errorf("the list ended before w%d", next)
	}
}
