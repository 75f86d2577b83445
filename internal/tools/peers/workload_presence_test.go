package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// fakeClient stands in for the JavaScript client. A person's token says what they see.
const fakeClient = `export async function connect(url, { getTicket }) {
  const sees = getTicket();
  if (sees === 'a refusal') throw new Error('no entry');
  const on = (event, listener) => sees === 'a leave' && event === 'leave' && listener({ owner: 'ann' });
  return { join: () => ({ on, people: Array(sees === 'a gap' ? 19 : 20) }) };
}`

// fakeChat lets its first and its last person see something.
type fakeChat struct {
	group
	module, sees string
	invited      []*person
}

func (*fakeChat) idleCycle() time.Duration { return 0 }

func (f *fakeChat) invite(_ context.Context, rooms int, order arrivalOrder) (plan, error) {
	people := newPeople(rooms, order, []string{"unused"})
	people[0].Token, people[len(people)-1].Token = f.sees, f.sees
	f.invited = people
	return plan{Product: "rollcall", Module: f.module, People: people}, nil
}

func newFakeChat(t *testing.T, sees string) (*bench, *fakeChat) {
	t.Helper()
	b := &bench{place: &place{dir: t.TempDir()}, checkout: checkout, size: smallSizes()}
	module := filepath.Join(b.place.dir, "client.mjs")
	if err := os.WriteFile(module, []byte(fakeClient), 0o600); err != nil {
		t.Fatal(err)
	}
	return b, &fakeChat{module: module, sees: sees}
}

func visitFake(t *testing.T, sees string, measure chatMeasurement) (sample, error) {
	t.Helper()
	b, chat := newFakeChat(t, sees)
	return measure(t.Context(), b, chat, allRoomsAtOnce)
}

func TestPresenceIsVoidUnlessRoomsStayComplete(t *testing.T) {
	for name, measure := range map[string]chatMeasurement{"presence": measurePresence, "arrivals": measureArrivals} {
		for sees, want := range map[string]error{"everybody": nil, "a leave": errRooms, "a gap": errRooms} {
			t.Run(name+"/"+sees, func(t *testing.T) {
				t.Parallel()
				if _, err := visitFake(t, sees, measure); !errors.Is(err, want) {
					t.Errorf("got %v, want %v", err, want)
				}
			})
		}
	}
}

func TestPeopleArriveInTheOrderThatTheirRowNames(t *testing.T) {
	spread := strings.Repeat("01", roomSize)
	inTurn := strings.Repeat("0", roomSize) + strings.Repeat("1", roomSize)
	w := presenceWorkload()

	for label, want := range map[string]string{
		"rollcall, all rooms at once":                              spread,
		"rollcall, room by room":                                   inTurn,
		"Centrifugo, three nodes and one Redis, all rooms at once": spread,
		"Centrifugo, three nodes and one Redis, room by room":      inTurn,
	} {
		t.Run(label, func(t *testing.T) {
			t.Parallel()
			b, chat := newFakeChat(t, "everybody")
			if _, err := w.entry(label).measure(t.Context(), b, chat); err != nil {
				t.Fatal(err)
			}

			var got strings.Builder
			for _, p := range chat.invited {
				got.WriteString(strings.TrimPrefix(p.Room, "room-"))
			}
			if got.String() != want {
				t.Errorf("got arrivals in the rooms %s, want %s", &got, want)
			}
		})
	}
}

func TestEachOrderOfArrivalsHasFreshServers(t *testing.T) {
	w := presenceWorkload()
	if got, want := len(w.peers()), len(w.entries); got != want {
		t.Errorf("got %d sets of servers, want %d", got, want)
	}
}

func TestRatiosReportBothOrdersOfArrivals(t *testing.T) {
	w := presenceWorkload()
	measured := results{w.name: {Samples: map[string][]sample{
		allRoomsAtOnce.label(oursInRooms):   {{300}},
		allRoomsAtOnce.label(theirsInRooms): {{600}},
		roomByRoom.label(oursInRooms):       {{450}},
		roomByRoom.label(theirsInRooms):     {{500}},
	}}}

	table := ratioTable(measured.compare([]*workload{w}))
	for _, want := range []string{
		"all rooms at once | 300/s | Centrifugo*: 600/s | 0.50× |",
		"room by room | 450/s | Centrifugo*: 500/s | 0.90× level |",
	} {
		if !strings.Contains(table, want) {
			t.Errorf("got\n%swant a row with %q", table, want)
		}
	}
}

func TestFailedArrivalEndsTheMeasurement(t *testing.T) {
	if _, err := visitFake(t, "a refusal", measureCrowd); err == nil || !strings.Contains(err.Error(), "no entry") {
		t.Errorf("got %v, want the client's error", err)
	}
}

func TestCrowdCountsOverAllProcesses(t *testing.T) {
	for sees, want := range map[string]string{"a leave": "[1 0]", "a gap": "[0 2]"} {
		t.Run(sees, func(t *testing.T) {
			t.Parallel()
			if got, err := visitFake(t, sees, measureCrowd); err != nil || fmt.Sprint(got[2:]) != want {
				t.Errorf("got %v (%v), want %s people who left and incomplete lists", got, err, want)
			}
		})
	}
}

func TestTextsNameTheNumberOfPeopleInTheRun(t *testing.T) {
	var texts []string
	for _, w := range workloads() {
		w.namePeople(200)
		texts = append(texts, w.about)
		for _, r := range w.ratios {
			texts = append(texts, r.work)
		}
	}

	all := strings.Join(texts, "\n")
	for _, want := range []string{"200 people in one", "for 200 idle people", "600 people arrive"} {
		if !strings.Contains(all, want) {
			t.Errorf("no text has %q", want)
		}
	}
}
