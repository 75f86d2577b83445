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
}

func (*fakeChat) idleCycle() time.Duration { return 0 }

func (f *fakeChat) invite(_ context.Context, rooms int) (plan, error) {
	people := newPeople(rooms, []string{"unused"})
	people[0].Token, people[len(people)-1].Token = f.sees, f.sees
	return plan{Product: "rollcall", Module: f.module, People: people}, nil
}

func visitFake(t *testing.T, sees string, measure func(context.Context, *bench, chatServer) (sample, error)) (sample, error) {
	t.Helper()
	b := &bench{place: &place{dir: t.TempDir()}, checkout: checkout, size: smallSizes()}
	module := filepath.Join(b.place.dir, "client.mjs")
	if err := os.WriteFile(module, []byte(fakeClient), 0o600); err != nil {
		t.Fatal(err)
	}
	return measure(t.Context(), b, &fakeChat{module: module, sees: sees})
}

func TestPresenceIsVoidUnlessRoomsStayComplete(t *testing.T) {
	for sees, want := range map[string]error{"everybody": nil, "a leave": errRooms, "a gap": errRooms} {
		t.Run(sees, func(t *testing.T) {
			t.Parallel()
			if _, err := visitFake(t, sees, measurePresence); !errors.Is(err, want) {
				t.Errorf("got %v, want %v", err, want)
			}
		})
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
