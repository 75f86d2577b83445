package status

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strconv"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

var rollcall = clitest.Of(Commands)

// fakeNode has the conditions that a single real node lacks. The scripts in ../testdata use a real one.
type fakeNode struct {
	things    []wire.Thing
	kinds     []wire.KindCount
	voters    wire.Voters
	verdict   *wire.Verdict
	noLeader  bool
	staleness int
	refusal   wire.Code      // of requests for a new summary
	failsAt   string         // a cursor
	others    map[string]any // by path
}

const fakePageSize = 200

func (n *fakeNode) start(t *testing.T) {
	server := httptest.NewServer(n)
	t.Cleanup(server.Close)
	t.Setenv("ROLLCALL_ADDR", server.URL)
}

func (n *fakeNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	w.Header().Set(wire.HeaderNode, "n2")
	w.Header().Set(wire.HeaderStaleness, strconv.Itoa(n.staleness))
	if !n.noLeader {
		w.Header().Set(wire.HeaderLeader, "n1")
	}

	body, query := n.others[r.URL.Path], r.URL.Query()
	switch {
	case query.Has("consistency") && n.refusal != "":
		body = wire.NewProblem(n.refusal, "not now")
	case query.Has("cursor") && query.Get("cursor") == n.failsAt:
		body = wire.NewProblem(wire.CodeForbidden, "no longer")
	case r.URL.Path == wire.PathThings:
		page := n.page(query.Get("cursor"))
		if query.Has("trouble") {
			page.Things = slices.DeleteFunc(slices.Clone(page.Things), func(t wire.Thing) bool { return t.Notice != "" })
		}
		body = page
	case body == nil:
		body = wire.NewProblem(wire.CodeNotFound, "nothing is here")
	}

	if problem, ok := body.(*wire.Problem); ok {
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(problem.Status)
	}
	_ = json.NewEncoder(w).Encode(body)
}

func (n *fakeNode) page(cursor string) wire.Things {
	from, _ := strconv.Atoi(cursor)
	to := min(len(n.things), from+fakePageSize)

	page := wire.Things{Things: n.things[from:to], Kinds: n.kinds, Voters: n.voters, Verdict: cmp.Or(n.verdict, &wire.Verdict{})}
	if to < len(n.things) {
		page.NextCursor = strconv.Itoa(to)
	}
	return page
}

func troubled(kind, name, state string) wire.Thing {
	return wire.Thing{NS: wire.DefaultNS, ThingRef: wire.ThingRef{Kind: kind, Name: name, State: state}, Severity: wire.SeverityWarning}
}

func wantAll(t *testing.T, text string, parts ...string) {
	t.Helper()
	for _, part := range parts {
		if !strings.Contains(text, part) {
			t.Errorf("%q is missing in:\n%s", part, text)
		}
	}
}

// disaster returns a node with 500 things in trouble, and with every line that a summary can have.
func disaster() *fakeNode {
	long := strings.Repeat("x", 120)
	machine := troubled(thing.Machine, "db1", thing.Dead)
	n := &fakeNode{voters: wire.Voters{Total: 3, Missing: 1}, things: []wire.Thing{machine}}
	for i := range 499 {
		service := troubled(thing.Service, fmt.Sprint("s", i, long), thing.Down)
		if service.Reason = long; i >= 400 { // the gravest come last
			service.Name, service.Cause, service.Severity = fmt.Sprint("s", i), &machine.ThingRef, wire.SeverityCritical
		}
		n.things = append(n.things, service)
	}
	for _, kind := range thing.Kinds {
		n.kinds = append(n.kinds, wire.KindCount{Kind: kind, Total: 40, Trouble: 40, States: []wire.StateCount{{State: thing.Down, Count: 40}}})
	}

	n.others = map[string]any{
		wire.PathCluster:    wire.Cluster{Protection: wire.Protection{Holds: []wire.Held{{NS: wire.DefaultNS, Service: "web", Held: 7}}}},
		wire.PathReceivers:  wire.Receivers{Receivers: []wire.Receiver{{Name: "ops", Format: "slack", Severity: "critical", Failing: true}}},
		wire.PathSilences:   wire.Silences{Silences: []wire.Silence{{Match: wire.MatchAny, Name: long}}},
		wire.PathDrains:     wire.Drains{Drains: []wire.Drain{{ID: long}}},
		wire.PathNamespaces: wire.Namespaces{Namespaces: []wire.NamespaceHealth{{NS: wire.DefaultNS, Kinds: &n.kinds}, {NS: "shop", Kinds: &n.kinds}}},
	}
	return n
}

func TestSummaryMarksASilenceThatSparesItsNamesake(t *testing.T) {
	for name, want := range map[string]string{"n1": "left, not the node)", "n3": "left, not the node)", "ops": "left, not the receiver)", "web": "left)"} {
		(&fakeNode{things: []wire.Thing{troubled(thing.Node, "n3", thing.Down)}, others: map[string]any{
			wire.PathCluster:   wire.Cluster{Nodes: []wire.Node{{ID: "n1"}}},
			wire.PathReceivers: wire.Receivers{Receivers: []wire.Receiver{{Name: "ops", Format: "slack"}}},
			wire.PathSilences: wire.Silences{Silences: []wire.Silence{
				{Match: wire.MatchAny, Name: name, SparesCluster: true}, {Match: wire.MatchAny, Name: name},
			}},
		}}).start(t)

		out, _ := rollcall.Run(t, exit.Failed, "status")
		wantAll(t, out, want+", "+name, "left); see rollcall silence")
	}
}

func TestPipedSummaryHasAScreenOfTroubleAndTheWholeFooter(t *testing.T) {
	disaster().start(t)
	for _, args := range [][]string{{"status"}, {"status", "-A"}} {
		out, _ := rollcall.Run(t, exit.Failed, args...)
		if lines := strings.Count(strings.Split(out, "\n\n")[1], "\n") + 1; lines != pipedTable {
			t.Errorf("%d lines:\n%s", lines, out)
		}
		for line := range strings.SplitSeq(out, "\n") {
			if utf8.RuneCountInString(line) > 100 {
				t.Errorf("too long: %s", line)
			}
		}
		wantAll(t, out, "db1", "└ 99 services are down with it: s400, ", "-o wide lists them all", "shows the whole reason", "1 of 3 voters missing", "7 silent leases of",
			"go to ops (slack, only critical, failing)", "see rollcall silence", "see rollcall drains")
	}

	out, _ := rollcall.Run(t, exit.Failed, "status", "-o", "wide")
	if got := strings.Count(out, "\nservice ") + strings.Count(out, "\n└ service "); got != 499 {
		t.Errorf("-o wide lists %d services", got)
	}
}

func TestFooterGivesWayToTroubleOnATerminal(t *testing.T) {
	n := disaster()
	s := &summary{Verdict: &wire.Verdict{Headline: "16 things in trouble"}, Kinds: n.kinds, Trouble: n.things[:16], verdict: verdict{Cluster: clusterState{Quorum: true, Leader: "n1"}}}

	for height, want := range map[int]struct {
		troubles int
		footer   string
	}{59: {16, "\npeople "}, 26: {16, "\nalerts "}, 23: {16, "-o wide shows the whole summary"}, 12: {4, "and 12 more"}} {
		lines := (&statusCommand{width: screenWidth, height: height}).screen(s)
		text := string(joinLines(lines))
		if got := strings.Count(text, "\nservice ") + strings.Count(text, "\nmachine "); len(lines) > height || got != want.troubles {
			t.Errorf("%d of %d lines, %d troubles:\n%s", len(lines), height, got, text)
		}
		wantAll(t, text, want.footer, "n1 leads")
	}
}

func TestRecoveringThingComesAfterOneThatIsDown(t *testing.T) {
	back, down := troubled(thing.Service, "back", thing.Recovering), troubled(thing.Service, "down", thing.Down)
	back.Severity = wire.SeverityCritical

	if first := groupByCause([]wire.Thing{down, back})[0].root; first.Name != "down" {
		t.Errorf("%s is first", first.Name)
	}
}

func TestSilencedCauseDoesNotHideItsEffects(t *testing.T) {
	machine, service := troubled(thing.Machine, "db1", thing.Dead), troubled(thing.Service, "postgres", thing.Down)
	machine.Silenced, service.Cause = true, &machine.ThingRef
	(&fakeNode{things: []wire.Thing{machine, service}}).start(t)

	out, _ := rollcall.Run(t, exit.Failed, "status")
	if at := strings.Index(out, "\nservice "); at < 0 || at > strings.Index(out, "dead (silenced)") {
		t.Errorf("the service is not first:\n%s", out)
	}
}

var allIsWell = &wire.Verdict{Level: "ok", Headline: "All is well"}

func TestStateOfTheClusterDecidesTheExitCode(t *testing.T) {
	for name, c := range map[string]struct {
		node fakeNode
		code int
		says string
	}{
		"huge":          {fakeNode{refusal: wire.CodeTooStale, verdict: allIsWell}, exit.Done, "All is well"},
		"missing voter": {fakeNode{voters: wire.Voters{Total: 3, Missing: 1}, verdict: &wire.Verdict{Headline: "The cluster lacks 1 voter"}}, exit.Failed, "The cluster lacks 1 voter.\n"},
		"no leader":     {fakeNode{refusal: wire.CodeNoLeader, noLeader: true, staleness: 900, verdict: allIsWell}, exit.NoQuorum, "may be out of date"},
		"cut off":       {fakeNode{refusal: wire.CodeNoLeader, staleness: 65000}, exit.NoQuorum, "n2 last heard from a leader 1m5s ago"},
	} {
		t.Run(name, func(t *testing.T) {
			c.node.kinds = []wire.KindCount{{Kind: thing.Service, Total: 1, States: []wire.StateCount{{State: thing.Up, Count: 1}}}}
			c.node.start(t)

			out, _ := rollcall.Run(t, c.code, "status")
			if wantAll(t, out, c.says, "1: 1 up"); c.code != exit.Done && strings.Contains(out, "is well") {
				t.Errorf("all is well:\n%s", out)
			}

			var v verdict
			out, _ = rollcall.Run(t, c.code, "status", "--json")
			if err := json.Unmarshal([]byte(out), &v); err != nil || v.OK != (c.code == exit.Done) {
				t.Errorf("%v: %s", err, out)
			}
		})
	}
}

func TestSummaryReadsAllPagesOfNotices(t *testing.T) {
	n := &fakeNode{verdict: &wire.Verdict{Level: "notice", Headline: "No incident is open", Details: "a check warns"}}
	for i := range fakePageSize + 1 {
		n.things = append(n.things, wire.Thing{ThingRef: wire.ThingRef{Kind: thing.Machine, Name: fmt.Sprint("m", i)}, Notice: "it warns"})
	}
	n.things = append(n.things, wire.Thing{ThingRef: wire.ThingRef{Kind: thing.Service, Name: "well"}})
	n.start(t)

	var s summary
	out, _ := rollcall.Run(t, exit.Done, "status", "--json")
	if err := json.Unmarshal([]byte(out), &s); err != nil || len(s.Notices) != fakePageSize+1 {
		t.Errorf("got %d notices (%v), want %d", len(s.Notices), err, fakePageSize+1)
	}
}

func TestNoticesDisplaceNoTrouble(t *testing.T) {
	machine := troubled(thing.Machine, "db1", thing.Dead)
	n := &fakeNode{things: []wire.Thing{machine}, verdict: &wire.Verdict{Level: "critical", Headline: "Machine db1 is dead"}}
	for _, name := range []string{"pg", "redis"} {
		service := troubled(thing.Service, name, thing.Down)
		service.Cause = &machine.ThingRef
		n.things = append(n.things, service)
	}
	for i := range 100 {
		n.things = append(n.things, wire.Thing{ThingRef: wire.ThingRef{Kind: thing.Machine, Name: fmt.Sprint("m", i)}, Notice: "it warns"})
	}
	n.start(t)

	out, _ := rollcall.Run(t, exit.Failed, "status")
	wantAll(t, out, "└ service  pg ", "└ service  redis ", " m0 ", "and 83 more notices")
}

func TestFooterNamesAFullDisk(t *testing.T) {
	n := &fakeNode{
		verdict: &wire.Verdict{Headline: "No incident is open", Details: "the cluster is low on space"},
		others:  map[string]any{wire.PathCluster: wire.Cluster{Nodes: []wire.Node{{ID: "n1"}, {ID: "e1", DiskFull: true}}}},
	}
	n.start(t)

	out, _ := rollcall.Run(t, exit.Done, "status")
	wantAll(t, out, "the cluster is low on space.", "disk nearly full on e1; see rollcall doctor")
}

func TestRefusedWritesFailWithoutAnIncident(t *testing.T) {
	shortage := &wire.Shortage{Node: "n1", Resource: wire.ResourceDisk, Refuses: wire.RefusesGrants, TakenBy: wire.TakenByOtherFiles}
	n := &fakeNode{verdict: &wire.Verdict{Level: "critical", Headline: "The cluster is out of space", Shortage: shortage}}
	n.start(t)

	out, _ := rollcall.Run(t, exit.Failed, "status")
	wantAll(t, out, "The cluster is out of space.\n", "the disk of n1", "enlarge the disk")
}

func TestOnlyATerminalIsToldWhichInstancesTheFooterCounts(t *testing.T) {
	kinds := []wire.KindCount{{Kind: thing.Instance, Total: 2, States: []wire.StateCount{{State: thing.Up, Count: 2}}}}
	for height, want := range map[int]string{0: "2: 2 up", 23: "2 without a service: 2 up"} {
		if got := (&statusCommand{height: height}).kindRows(kinds)[0]; got[0] != "instances" || got[1] != want {
			t.Errorf("with the height %d, the row is %q", height, got)
		}
	}
}

func TestATokenIsNotTriedOnTheClusterInVain(t *testing.T) {
	for permission, asks := range map[string]bool{"cluster:read": true, "lease:read": false} {
		(&fakeNode{others: map[string]any{
			wire.PathAccess:  wire.Access{Token: &wire.Token{}, Permissions: []string{permission}},
			wire.PathCluster: wire.Cluster{Nodes: []wire.Node{{ID: "e1", DiskFull: true}}},
		}}).start(t)

		if out, _ := rollcall.Run(t, exit.Done, "status"); strings.Contains(out, "e1") != asks {
			t.Errorf("with %s:\n%s", permission, out)
		}
	}
}

func TestListAndUnknownNameWarnWithoutQuorum(t *testing.T) {
	(&fakeNode{noLeader: true}).start(t)
	for _, arg := range []string{"services", "web"} {
		_, said := rollcall.Run(t, exit.NoQuorum, "status", arg)
		wantAll(t, said, "may be out of date")
	}
}

func TestListJoinsItsPages(t *testing.T) {
	n := disaster()
	n.start(t)

	out, _ := rollcall.Run(t, exit.Failed, "status", "services")
	if strings.Count(out, "\n") != 501 || strings.Count(out, "NAME") != 1 {
		t.Errorf("%d lines, %d titles", strings.Count(out, "\n"), strings.Count(out, "NAME"))
	}

	var list wire.Things
	out, _ = rollcall.Run(t, exit.Failed, "status", "services", "--json")
	if err := json.Unmarshal([]byte(out), &list); err != nil || len(list.Things) != 500 {
		t.Errorf("%d things: %v", len(list.Things), err)
	}
}

func TestBrokenListIsNoDocument(t *testing.T) {
	n := disaster()
	n.failsAt = strconv.Itoa(2 * fakePageSize)
	n.start(t)

	out, said := rollcall.Run(t, exit.Failed, "status", "services", "--json")
	if json.Valid([]byte(out)) || !strings.Contains(out, `"db1"`) || !strings.Contains(said, "no longer") {
		t.Errorf("stdout has %d bytes, stderr %q", len(out), said)
	}
}

func TestDescriptionSaysSinceWhenOutagesAreKnown(t *testing.T) {
	const minute, until = 60_000, wire.Time(1_800_000_000_000) // 2027-01-15 08:00 UTC
	since := until - 90*24*60*minute
	web := troubled(thing.Service, "web", thing.Down)
	history := &wire.Outages{
		Since: since, Until: until, Count: 2, TotalMS: 15 * minute,
		Outages: []wire.OutageSpan{{From: until - 60*minute, To: until - 50*minute, Incident: 3}, {From: until - 5*minute, Incident: 4}},
		Unknown: []wire.OutageSpan{{From: since, To: until - 120*minute}, {From: until - 30*minute, To: until - 28*minute}, {From: until - 9*minute, To: until - 8*minute}},
	}
	(&fakeNode{things: []wire.Thing{web}, others: map[string]any{wire.PathDescribe: wire.Description{Thing: web, History: history}}}).start(t)

	out, _ := rollcall.Run(t, exit.Failed, "status", "web")
	wantAll(t, out, "Outages in the last 90 days: 2, 15m in total; records begin at 2027-01-15 06:00 UTC; 3m unknown\n"+
		"  2027-01-15 07:55 UTC  5m so far, incident 4\n  2027-01-15 07:00 UTC  10m, incident 3\n")

	history.Unknown = []wire.OutageSpan{{From: until - 2*minute}}
	out, _ = rollcall.Run(t, exit.Failed, "status", "web")
	wantAll(t, out, "Outages in the last 90 days: 2, 15m in total; 2m unknown\n")
}

func TestDescriptionShowsSilencedAndExcusedTime(t *testing.T) {
	const minute, until = 60_000, wire.Time(1_800_000_000_000) // 2027-01-15 08:00 UTC
	web := troubled(thing.Service, "web", thing.Down)
	history := &wire.Outages{
		Since: until - 90*24*60*minute, Until: until, Count: 1, TotalMS: 3 * minute, SilencedMS: 7 * minute, ExcusedMS: 15 * minute,
		Outages: []wire.OutageSpan{{From: until - 60*minute, To: until - 50*minute, Incident: 3, SilencedMS: 7 * minute}},
	}
	(&fakeNode{things: []wire.Thing{web}, others: map[string]any{wire.PathDescribe: wire.Description{Thing: web, History: history}}}).start(t)

	out, _ := rollcall.Run(t, exit.Failed, "status", "web")
	wantAll(t, out, "Outages in the last 90 days: 1, 3m in total; 7m more silenced; 15m excused\n"+
		"  2027-01-15 07:00 UTC  10m, 7m of it silenced, incident 3\n")
}

func TestDescriptionSaysThatAFailedCheckPassesAgain(t *testing.T) {
	web := troubled(thing.Service, "web", thing.Flapping)
	in := wire.Incident{Failures: []wire.Failure{{ID: "web-1", Text: "web-1 is unhealthy", PassesAgain: true}}}
	(&fakeNode{things: []wire.Thing{web}, others: map[string]any{wire.PathDescribe: wire.Description{Thing: web, Incidents: []wire.Incident{in}}}}).start(t)

	out, _ := rollcall.Run(t, exit.Failed, "status", "web")
	wantAll(t, out, "web-1 is unhealthy; its check passes again\n")
}

func TestControlCharactersStayText(t *testing.T) {
	const evil = "a\x1b[2J\nforged\u202e"
	machine := troubled(thing.Machine, evil, thing.Dead)
	machine.Reason = evil
	d := wire.Description{Thing: machine, Parts: []wire.Thing{machine}, Checks: []wire.ThingCheck{{Name: evil}}, Incidents: []wire.Incident{{Summary: evil}}}
	(&fakeNode{things: []wire.Thing{machine}, others: map[string]any{wire.PathDescribe: d}}).start(t)

	for _, args := range [][]string{{"status"}, {"status", "machines"}, {"status", "a"}} {
		if out, _ := rollcall.Run(t, exit.Failed, args...); strings.ContainsAny(out, "\x1b\u202e") || strings.Contains(out, "\nforged") {
			t.Errorf("%s: %q", args, out)
		}
	}
}

func TestSummaryWithoutAVerdictIsAnError(t *testing.T) {
	clitest.StartFake(t, map[string]string{"GET /v1/things": `{"things":[]}`})
	_, said := rollcall.Run(t, exit.Failed, "status")
	wantAll(t, said, "no verdict")
}

func TestWrongUsage(t *testing.T) {
	clitest.StartFake(t, nil)
	for says, args := range map[string][]string{
		"is no kind":        {"web", "db"},
		"is empty":          {"service", ""},
		"--state is empty":  {"jobs", "--state="},
		"want some of down": {"jobs", "--state", "broken"},
		"and no name":       {"web", "--state", "down"},
		"got 3 arguments":   {"job", "a", "b"},
	} {
		_, said := rollcall.Run(t, exit.Usage, append([]string{"status"}, args...)...)
		wantAll(t, said, says)
	}
}
