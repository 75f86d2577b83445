package evaluator

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/internal/tools/replicatest"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
	"github.com/rollcall/rollcall/registry/lease"
)

// checkedHost is a replica with the machine nas and its instance db@nas, and a leader.
type checkedHost struct {
	*testing.T
	*replicatest.Store
	source  *Source
	leader  *Leader
	term    uint64
	records map[string]*catalog.Record // by the id of the lease

	began    int64
	told     map[uint64]incident.Step // the last news, by incident
	messages []string
}

func newCheckedHost(t *testing.T) *checkedHost { return newCheckedHostAt(t, core.LatestRules) }

func newCheckedHostAt(t *testing.T, level uint32) *checkedHost {
	const dawn = 1_795_000_000_000

	h := &checkedHost{T: t, Store: replicatest.New(), term: 1, told: map[uint64]incident.Step{}}
	h.Replica = registry.NewReplica("n1") // at level 0
	h.Wall = dawn
	h.apply(&registry.Serve{Term: 1, ClusterID: "c"}, &registry.SetRules{Level: level, FirstRevision: registry.FirstRevision(dawn)})

	h.Advance(1000)
	h.began = h.Wall

	h.source = NewSource(h.View, 0)
	h.leader = NewLeader(Config{
		Source: h.source, Term: func() uint64 { return h.term }, Failing: new(failing.Tasks),
		Commit: func(_ context.Context, c registry.Command) (registry.Result, error) {
			return h.Apply(c).Results[0], nil
		},
	})

	h.records = map[string]*catalog.Record{
		"agent:nas": {OnNode: "nas", Node: &catalog.Node{}},
		"db@nas":    {OnNode: "nas", Service: &catalog.Service{ID: "db", Service: "db"}},
	}
	h.boot()
	return h
}

func (h *checkedHost) apply(commands ...registry.Command) {
	for i, r := range h.Apply(commands...).Results {
		if r.Code != core.OK {
			h.Fatalf("%+v: %v", commands[i], r.Code)
		}
	}
}

func (h *checkedHost) machine() lease.Parent {
	return lease.Parent{ID: "agent:nas", Epoch: h.Replica.Leases().EpochOf(wire.DefaultNS, "agent:nas")}
}

func (h *checkedHost) boot() {
	h.apply(&registry.Grant{NS: wire.DefaultNS, ID: "agent:nas", TTL: 10_000, Spec: lease.Spec{Service: catalog.AgentService}})
	h.apply(&registry.Grant{NS: wire.DefaultNS, ID: "db@nas", Spec: lease.Spec{Service: "db", Parent: h.machine()}})
	h.store("agent:nas")
	h.store("db@nas")
}

func (h *checkedHost) store(id string) {
	data, _ := json.Marshal(h.records[id])
	spec := lease.Spec{Address: string(data)}
	if l, exists := h.Replica.Leases().Get(catalog.RecordNS(wire.DefaultNS), recordOfLease(id)); exists {
		h.apply(&registry.Patch{NS: l.NS, ID: l.ID, Epoch: l.Epoch, Address: &spec.Address})
		return
	}

	h.apply(&registry.Grant{NS: catalog.RecordNS(wire.DefaultNS), ID: recordOfLease(id), TTL: 10_000, Spec: spec})
}

func (h *checkedHost) leave(ns, id string) {
	h.apply(&registry.Leave{NS: ns, ID: id, Epoch: h.Replica.Leases().EpochOf(ns, id)})
}

func (h *checkedHost) setState(id string, state lease.State) {
	h.apply(&registry.Patch{NS: wire.DefaultNS, ID: id, Epoch: h.Replica.Leases().EpochOf(wire.DefaultNS, id), State: &state})
}

// act takes a duration, or a verb with its arguments.
func (h *checkedHost) act(words []string) {
	if d, err := time.ParseDuration(words[0]); err == nil {
		for range d / time.Second {
			h.Advance(1000)
			h.tick()
		}
		return
	}

	switch words[0] {
	case catalog.Passing, catalog.Warning, catalog.Critical: // ID CHECK [OUTPUT]
		h.records[words[1]].SetCheck(catalog.Check{ID: words[2], Status: words[0], Output: strings.Join(words[3:], " ")})
		h.store(words[1])
	case "remove": // ID CHECK
		h.records[words[1]].RemoveCheck(words[2])
		h.store(words[1])
	case "drain":
		h.setState(words[1], lease.Draining)
	case "undrain":
		h.setState(words[1], lease.Alive)
	case "leave":
		h.leave(catalog.RecordNS(wire.DefaultNS), recordOfLease(words[1]))
		h.leave(wire.DefaultNS, words[1])
	case "shutdown":
		h.leave(catalog.RecordNS(wire.DefaultNS), recordOfLease("db@nas"))
		h.leave(catalog.RecordNS(wire.DefaultNS), recordOfLease("agent:nas"))
		h.tick()
		h.leave(wire.DefaultNS, "agent:nas")
	case "boot":
		h.boot()
	case "expect": // KIND NAME, with a grace period of two minutes
		x := wire.Expectation{Subject: wire.Subject{Kind: words[1], Name: words[2]}, Min: 1, GraceMS: 120_000, CreatedAt: wire.Time(h.Wall)}
		h.apply(ledger.Declare(wire.DefaultNS, []wire.Expectation{x}, nil))
	case "silence": // NAME, for a minute
		h.apply(ledger.Silence(wire.Silence{NS: wire.DefaultNS, Match: wire.MatchAny, Name: words[1], Until: wire.Time(h.Wall + 60_000)}))
	case "failover":
		h.term++
	default:
		h.Fatalf("unknown step %q", words)
	}
}

// tick evaluates, and notes the news about checks.
func (h *checkedHost) tick() {
	h.leader.Tick(h.Context())

	stored := h.source.Stored()
	for _, in := range slices.Concat(stored.Ended, stored.Open) {
		news := max(in.Worsened, in.Ended)
		if in.Finding.Source != wire.SourceCheck || in.Reported == 0 || news <= h.told[in.ID] {
			continue
		}
		if in.Severity() != wire.SeverityWarning {
			h.Errorf("got the severity %s, want a warning", in.Severity())
		}

		text, _, _ := strings.Cut(in.Summary(), " after ")
		h.told[in.ID] = news
		h.messages = append(h.messages, fmt.Sprintf("%ds %s", (h.Wall-h.began)/1000, text))
	}
}

func TestACheckThatWarnsForTheGracePeriodIsAWarning(t *testing.T) {
	const (
		lag      = "warning db@nas service:db lags; "
		lagWarns = "check of db@nas warns: lags"
		disk     = "warning agent:nas disk 91 %; "
		full     = "check of machine nas warns: disk: 91 %"
	)

	for name, story := range map[string]struct {
		script string
		want   []string
	}{
		"instance":    {lag + "1m; passing db@nas service:db; 1s", []string{"30s " + lagWarns, "61s check of db@nas passes again"}},
		"machine":     {disk + "1m; remove agent:nas disk; 1s", []string{"30s " + full, "61s check of machine nas was removed"}},
		"brief":       {lag + "29s; passing db@nas service:db; 1s; " + lag + "29s", nil},
		"in turns":    {disk + "20s; warning agent:nas load; passing agent:nas disk; 20s", nil},
		"new outputs": {disk + "1m; warning agent:nas disk 92 %; 1m; warning agent:nas disk 93 %; 1m", []string{"30s " + full}},
		"two checks":  {disk + "1m; warning agent:nas load; 1m; passing agent:nas load; 1m", []string{"30s " + full, "90s " + full + "; load"}},
		"critical": {
			disk + "1m; critical agent:nas disk 99 %; 1m; " + disk + "1m; passing agent:nas disk; 1s",
			[]string{"30s " + full, "181s check of machine nas passes again"},
		},
		"only critical":    {"critical agent:nas disk; 1m", nil},
		"service's grace":  {"expect service db; " + lag + disk + "3m", []string{"30s " + full, "120s " + lagWarns}},
		"machine's grace":  {"expect machine nas; " + lag + disk + "3m", []string{"30s " + lagWarns, "120s " + full}},
		"silenced machine": {"silence nas; " + lag + disk + "59s", nil},
		"silenced service": {"silence db; " + lag + disk + "2m", []string{"30s " + full, "60s " + lagWarns}},
		"drained before":   {"drain db@nas; " + lag + "1m; undrain db@nas; 1m", []string{"90s " + lagWarns}},
		"drained machine":  {"drain agent:nas; " + disk + "1m", nil},
		"drained after":    {lag + "1m; drain db@nas; 1m; undrain db@nas; 1m", []string{"30s " + lagWarns}},
		"stopped":          {lag + "1m; leave db@nas; 1s", []string{"30s " + lagWarns, "61s check of db@nas no longer runs"}},
		"reboot":           {lag + "1m; shutdown; 5m; boot; 15m", []string{"30s " + lagWarns}},
		"shutdown":         {disk + "1m; shutdown; 11m", []string{"30s " + full, "661s check of machine nas no longer runs"}},
	} {
		// A new leader changes nothing, whenever it takes over.
		for _, separator := range []string{";", "; failover;"} {
			t.Run(name+separator, func(t *testing.T) {
				h := newCheckedHost(t)
				for step := range strings.SplitSeq(strings.ReplaceAll(story.script, ";", separator), ";") {
					h.act(strings.Fields(step))
					h.tick()
				}

				if !slices.Equal(h.messages, story.want) {
					t.Errorf("got %q, want %q", h.messages, story.want)
				}
			})
		}
	}
}

func TestANewLeaderGivesANewWarningItsWholeGracePeriod(t *testing.T) {
	h := newCheckedHost(t)
	h.act([]string{"2m"})
	h.act([]string{"drain", "agent:nas"}) // moves the cursor
	h.act([]string{"1s"})

	h.act([]string{"warning", "db@nas", "service:db", "lags"})
	h.act([]string{"failover"})
	h.tick()
	h.act([]string{"1m"})

	if want := []string{"151s check of db@nas warns: lags"}; !slices.Equal(h.messages, want) {
		t.Errorf("got %q, want %q", h.messages, want)
	}
}

// A leader of the last release would never end such an incident.
func TestACheckThatWarnsWaitsForItsRulesLevel(t *testing.T) {
	h := newCheckedHostAt(t, core.AlertRules-1)
	h.act([]string{"warning", "db@nas", "service:db", "lags"})
	h.act([]string{"2m"})
	if len(h.messages) > 0 {
		t.Fatalf("got the messages %q, want none", h.messages)
	}

	h.apply(&registry.SetRules{Level: core.AlertRules})
	h.act([]string{"2s"})
	if len(h.messages) != 1 {
		t.Errorf("got the messages %q, want one", h.messages)
	}
}
