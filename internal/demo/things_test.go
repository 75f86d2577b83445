package demo_test

import (
	"fmt"
	"net/url"
	"strings"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

func checkThings(v visitor) {
	v.awaitThing("service", "web", "up")
	v.awaitThing("instance", "log-shipper", "up")
	v.awaitThing("machine", "db1", "up")
	v.awaitThing("job", "backup", "ok")
	v.awaitThing("lock", "reports/daily", "held")
	v.awaitThing("room", "lobby", "occupied")
	v.awaitThing("person", "ann", "online")
	v.awaitThing("device", "valve-1", "online")
	v.awaitThing("device", "valve-4", "offline")

	v.await("/v1/describe?kind=machine&name=db1", `"name":"postgres-1"`)
	v.await("/v1/describe?kind=room&name=lobby", `"label":"Ann Okafor"`)
	v.await("/v1/things?name=valve-4", `"waiting":2`)
	v.await("/v1/things?kind=lock", `"waiting":2`)
	v.await("/v1/jobs/backup", "uploaded")
	v.await("/demo/state", `"id":"agent:db1","service":"rollcall-agent","state":"running","kind":"machine","name":"db1"`)
	v.await("/v1/things?trouble=true&consistency=leader", `"things":[]`)
}

func checkFailingJob(v visitor) {
	v.control("clients/clean-uploads/freeze", `"frozen"`) // its TTL passes during the steps before checkLateJob
	v.control("clients/backup/fail", `"state":"failing"`)
	v.awaitThing("job", "backup", "failed")
	v.alerts.await(v, "no space left on device")
	v.alerts.await(v, "rollcall critical: ") // the title

	v.control("clients/backup/revive", `"id":"backup","service":"","state":"running"`)
	v.awaitThing("job", "backup", "ok")
}

func checkLateJob(v visitor) {
	v.awaitThing("job", "clean-uploads", "late")
	v.control("clients/clean-uploads/revive", `"running"`)
	v.awaitThing("job", "clean-uploads", "ok")
}

// checkOtherKinds breaks one thing of each kind at once, because each takes its TTL to show.
func checkOtherKinds(v visitor) {
	holder := v.awaitHolder("")
	broken := []string{holder, "ann", "valve-1", "edge1"}
	for _, name := range broken {
		v.control("clients/"+name+"/kill", `"killed"`)
	}

	v.await("/v1/things?kind=lock", "held by "+v.awaitHolder(holder))
	v.awaitThing("person", "ann", "offline")
	v.awaitThing("machine", "edge1", "dead")
	v.await("/v1/things?kind=device&trouble=true", `"name":"valve-1","state":"offline"`)
	v.await("/v1/things?name=valve-1", `"waiting":`)

	for _, name := range broken {
		v.control("clients/"+name+"/revive", `"running"`)
	}
	v.awaitThing("person", "ann", "online")
	v.awaitThing("device", "valve-1", "online")
	v.await("/v1/mailboxes/valve-1", `"pending":0`)
	v.await("/v1/things?kind=lock", `"waiting":2`)
}

func (v visitor) awaitThing(kind, name, state string) {
	v.Helper()
	var page wire.Things
	v.poll(func() error {
		v.decode("/v1/things?kind="+kind+"&q="+url.QueryEscape(name), &page)
		if len(page.Things) != 1 || page.Things[0].ThingRef != (wire.ThingRef{Kind: kind, Name: name, State: state}) {
			return fmt.Errorf("got %+v, want the %s %s to be %s", page.Things, kind, name, state)
		}
		return nil
	})
}

// awaitHolder returns the client that holds the lock, once that is not the former one.
func (v visitor) awaitHolder(former string) (holder string) {
	v.Helper()
	v.poll(func() error {
		var state struct {
			Clients []struct {
				ID    string `json:"id"`
				Holds bool   `json:"holds"`
			} `json:"clients"`
		}
		v.decode("/demo/state", &state)

		for _, c := range state.Clients {
			if holder = c.ID; c.Holds && holder != former {
				return nil
			}
		}
		return fmt.Errorf("no new holder in %+v", state)
	})
	return holder
}

func (v visitor) poll(try func() error) {
	v.Helper()
	testenv.Poller{Interval: 100 * time.Millisecond}.Retry(v, patience, try)
}

// alertLog collects the alerts of a demo.
type alertLog struct {
	mu   sync.Mutex
	text string
}

func (l *alertLog) add(text string) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.text += text + "\n"
}

func (l *alertLog) await(v visitor, want string) {
	v.Helper()
	v.poll(func() error {
		l.mu.Lock()
		defer l.mu.Unlock()
		if !strings.Contains(l.text, want) {
			return fmt.Errorf("got the alerts %q, want %q", l.text, want)
		}
		return nil
	})
}
