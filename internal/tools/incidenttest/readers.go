package incidenttest

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/incident/notify"
	"github.com/rollcall/rollcall/internal/status"
	"github.com/rollcall/rollcall/internal/telemetry"
	"github.com/rollcall/rollcall/internal/webhook"
)

// Inbox is a webhook that remembers what it was told. It needs a synctest bubble.
type Inbox struct {
	*World
	Receiver  string // the name under which the replica stores its state
	Filter    notify.Filter
	delay     int64 // how long a message may take
	Sender    *notify.Sender
	Texts     []string
	incidents map[uint64]wire.Incident
	Heard     []Heard
}

// Heard is an incident in a message.
type Heard struct {
	wire.Incident
	at  int64
	old bool // the receiver knew that it was critical, and takes warnings too
}

// NewInbox returns a receiver without a filter.
func NewInbox(w *World) *Inbox {
	return &Inbox{World: w, Receiver: "inbox", delay: 80 * second, incidents: map[uint64]wire.Incident{}}
}

// newInboxes returns a receiver of everything, one of all outages, and some with filters. Those get so few
// messages that the limit of one per minute does not delay them.
func newInboxes(w *World) []*Inbox {
	list := []*Inbox{NewInbox(w)}
	for _, f := range []notify.Filter{
		{Critical: true},
		{Tags: []string{"team-pay"}},
		{Tags: []string{"team-cache"}, Critical: true},
		{Tags: []string{"team-solo"}, Critical: true},
		{Machines: []string{"host1"}, Services: []string{"pair"}, Critical: true},
		{IDs: []string{"worker"}, Critical: true},
		{Kinds: []string{wire.SubjectMachine}, Machines: []string{"db1"}},
	} {
		b := NewInbox(w)
		b.Receiver, b.Filter = fmt.Sprint(f), f
		if len(f.Tags)+len(f.Machines)+len(f.IDs) > 0 {
			b.delay = 20 * second
		}
		list = append(list, b)
	}
	return list
}

// names reports whether the filter names a thing during an outage.
func (b *Inbox) names(t *thing, o *outage) bool {
	f := &b.Filter
	ranOn := func(machine string) bool {
		return t.Name == machine || slices.ContainsFunc(t.procs, func(p *proc) bool {
			return p.machine == machine && p.wasHealthy(o.from) && !p.wasHealthy(o.from+t.grace+DefaultTTL)
		})
	}
	has := func(list []string, value string) bool { return list == nil || slices.Contains(list, value) }
	return has(f.Tags, "team-"+t.Name) && has(f.IDs, t.Name) && has(f.Services, t.Name) && has(f.Kinds, t.Kind) && (f.Machines == nil || slices.ContainsFunc(f.Machines, ranOn))
}

func (b *Inbox) RoundTrip(r *http.Request) (*http.Response, error) {
	var body struct {
		Text      string
		Incidents []wire.Incident
	}
	if err := json.NewDecoder(r.Body).Decode(&body); err != nil {
		return nil, err
	}
	b.Texts = append(b.Texts, body.Text)
	for _, in := range body.Incidents {
		b.Heard = append(b.Heard, Heard{in, b.Wall, b.incidents[in.ID].Severity == wire.SeverityCritical && !b.Filter.Critical})
		b.incidents[in.ID] = in
	}
	return &http.Response{StatusCode: http.StatusNoContent, Body: http.NoBody}, nil
}

// Deliver does what the leader does for a receiver. Without a sender it starts from the committed state.
func (b *Inbox) Deliver(s *ledger.Snapshot) {
	time.Sleep(time.Until(time.UnixMilli(b.Wall)))
	if b.Sender == nil {
		state := notify.NewState(s.Cursor.Step)
		if stored := s.Receivers[b.Receiver]; stored != nil {
			state = notify.State{}
			if err := json.Unmarshal(stored, &state); err != nil {
				b.Fatal(err)
			}
		}
		target := &webhook.Target{URL: &url.URL{Scheme: "http", Host: "inbox.example"}, Transport: b}
		b.Sender = notify.NewSender(&notify.Receiver{Format: notify.Webhook, Target: target, Filter: b.Filter, GroupWait: 3 * time.Second, Timeout: time.Second}, state, func(string, ...any) {})
		b.commitState()
	}
	if changed, _ := b.Sender.Tick(b.Context(), notify.Input{Step: s.Cursor.Step, Open: s.Open, Ended: s.Ended}); changed {
		b.commitState()
	}
}

// Listen delivers messages for some seconds.
func (b *Inbox) Listen(seconds int) {
	for range seconds {
		b.Pass(second)
		b.Deliver(b.Snapshot())
	}
}

// TakeSeverities returns the severities that a receiver has heard, and forgets them.
func (b *Inbox) TakeSeverities() string {
	var list []string
	for _, in := range b.Heard {
		if list = append(list, in.Severity); in.Outcome != "" {
			list = append(list, "ended")
		}
	}
	b.Heard = nil
	return strings.Join(slices.Compact(list), " ")
}

func (b *Inbox) commitState() {
	state, _ := json.Marshal(b.Sender.State())
	b.MustApply(b.Source.Stored().SetReceiver(b.Receiver, state))
}

var saysBack = regexp.MustCompile(`(?m)^(?:job |instance |device )?(\S+) (\(.*\) )?(is back|is (up|ok|online) again|passes its check)`)

// checkMessages checks that each "back" follows a mishap and a return of that id.
func (c *checker) checkMessages() {
	for _, text := range c.inbox.Texts {
		for _, match := range saysBack.FindAllStringSubmatch(text, -1) {
			c.backs++
			if id := match[1]; !slices.ContainsFunc(c.things, func(t *thing) bool { return t.cameBack(id) }) {
				c.fail(wire.Subject{Name: id}, "the message is false: %s", text)
			}
		}
	}
	c.inbox.Texts = nil
}

// cameBack reports whether an id has been healthy again after a mishap, and uses up that mishap.
func (t *thing) cameBack(id string) bool {
	for _, m := range t.mishaps {
		returned := func(p *proc) bool {
			return p.id == id && slices.ContainsFunc(p.healthy, func(s span) bool { return s.from > m.at })
		}
		if m.id == id && !m.toldBack && slices.ContainsFunc(t.procs, returned) {
			m.toldBack = true
			return true
		}
	}
	return false
}

// messageDelay covers grouping, the limit of one message per minute, and a failover.
const messageDelay = 100 * second

// checkAgreement compares the dashboard's overview, the metrics and the messages.
func (c *checker) checkAgreement(s *ledger.Snapshot) {
	present := c.follower.Snapshot()
	lastHour := present.Window(c.Wall-time.Hour.Milliseconds(), c.Wall)
	_, rows := present.Overview(wire.DefaultNS, lastHour, nil, status.Page{Limit: wire.MaxLimit})

	open, down := c.scrape()
	if open != len(s.Open) {
		c.Fatalf("the metrics count %d open incidents of %d", open, len(s.Open))
	}
	for _, row := range rows {
		about := wire.Subject{Name: row.Service}
		has := func(loud bool) bool {
			return slices.ContainsFunc(s.Open, func(in *incident.Incident) bool { return in.Service == row.Service && !(loud && in.Silenced) })
		}
		wasDismissed := slices.ContainsFunc(s.Ended, func(in *incident.Incident) bool {
			return in.Service == row.Service && in.Outcome == wire.OutcomeDismissed && in.EndedAt >= row.StatusSince
		})
		staysDown := wasDismissed && row.Status == wire.StatusDown && row.Counts.Alive == 0
		isShort := slices.ContainsFunc(s.Records, func(in *incident.Incident) bool {
			if in.Subject != (wire.Subject{Kind: wire.SubjectService, Name: row.Service}) {
				return false
			}
			return in.Hidden && in.LacksInstances() && !in.IsStopped()
		})
		if troubled := row.Status == wire.StatusDown || row.Status == wire.StatusDegraded; troubled != (has(false) || isShort) && !staysDown {
			c.fail(about, "the overview says %s, but an open incident: %v", row.Status, has(false))
		}
		if want := row.Status == wire.StatusDown && has(true); down[row.Service] != want {
			c.fail(about, "the overview says %s, but the metric says down: %v", row.Status, down[row.Service])
		}
	}
	for _, in := range slices.Concat(s.Open, s.Ended) {
		told, heard := c.inbox.incidents[in.ID]
		switch {
		case in.IsOpen() && in.Reported != 0 && !in.Silenced && !heard:
			if c.owedSince[in.ID] == 0 {
				c.owedSince[in.ID] = c.Wall
			} else if c.Wall > c.owedSince[in.ID]+messageDelay {
				c.fail(in.Subject, "no message says that %s", in.Summary())
			}
		case heard && in.IsOpen() && told.Outcome != "":
			c.fail(in.Subject, "a message has ended an open incident: %s", told.Summary)
		case heard && !in.IsOpen() && told.Outcome != in.Outcome && c.Wall > in.Memo.FailedAt+Dawn+messageDelay:
			c.fail(in.Subject, "no message says that %s", in.Summary())
		}
	}
}

// scrape returns the number of open incidents and the services that are down, as a node that has just started sees them.
func (c *checker) scrape() (open int, down map[string]bool) {
	services := telemetry.NewServices(status.NewFollower(c.View, c.Source.Snapshot).Snapshot, 100)
	metrics := prometheus.NewRegistry()
	metrics.MustRegister(services, telemetry.Incidents(c.Source.Snapshot))
	families, err := metrics.Gather()
	if err != nil {
		c.Fatal(err)
	}
	down = map[string]bool{}
	for _, family := range families {
		for _, m := range family.GetMetric() {
			switch value := int(m.GetGauge().GetValue()); family.GetName() {
			case "rollcall_incidents_open":
				open += value
			case "rollcall_service_down":
				down[m.GetLabel()[1].GetValue()] = value == 1
			}
		}
	}
	return open, down
}
