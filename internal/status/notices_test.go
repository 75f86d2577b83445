package status

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/protocol/thing"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/lease"
	"github.com/rollcall/rollcall/registry/presence"
)

const (
	allIsWell  = "ok: All is well"
	noIncident = "notice: No incident is open; "
)

// notices returns the notices of a list as "service web: it has settled at 1 of 6".
func (w *world) notices() string {
	w.Helper()
	all := w.list(Query{Limit: 2})
	w.wantCounts(all)

	var lines []string
	for _, t := range all {
		if t.Notice == "" {
			continue
		}
		lines = append(lines, t.Kind+" "+t.Name+": "+t.Notice)

		if d := w.description(t.Kind, t.Name); d.Notice != t.Notice || d.Reason != t.Reason || t.Severity != "" {
			w.Errorf("the row is %+v and the page is %+v, want the same notice without a severity", t, d.Thing)
		}
	}
	return strings.Join(lines, ", ")
}

func (w *world) wantNotices(verdict, notices string) {
	w.Helper()
	if got := w.verdict(wire.Voters{}, w.ns); got != verdict {
		w.Errorf("the verdict is %q, want %q", got, verdict)
	}
	if got := w.notices(); got != notices {
		w.Errorf("the notices are %q, want %q", got, notices)
	}
}

func (w *world) declareWeb(x wire.Expectation) {
	x.Subject, x.CreatedAt = wire.Subject{Kind: wire.SubjectService, Name: "web"}, wire.Time(w.Wall)
	w.apply(ledger.Declare(w.ns, []wire.Expectation{x}, nil))
}

func TestFailingCheckWithoutAnIncidentIsANotice(t *testing.T) {
	const (
		pair    = "serve a web; serve b web; 1m; "
		ofWeb   = noIncident + "a check of web fails"
		ofFirst = "service web: the check of a fails"
	)
	for name, c := range map[string]struct {
		declared                 *wire.Expectation
		script, verdict, notices string
	}{
		"dismissed":             {nil, pair + "critical a; 1m; dismiss; 48h", ofWeb, ofFirst},
		"tolerated":             {&wire.Expectation{Tolerate: 1}, pair + "critical a; 1m", noIncident + "1 service is degraded", ofFirst},
		"within the grace":      {&wire.Expectation{Min: 1, GraceMS: 600_000}, pair + "critical a; 1m", "warning: Service web is degraded", ""},
		"passing again":         {nil, pair + "critical a; 1m; dismiss; serve a web; 1s", allIsWell, ""},
		"dead and dismissed":    {nil, pair + "critical a; 1m; expire a; dismiss", allIsWell, ""},
		"only drained":          {nil, pair + "drain a", allIsWell, ""},
		"with an open incident": {nil, pair + "critical a; 1m", "warning: Service web is degraded", ""},

		"the only instance": {nil, "serve a web; 1m; critical a; 1m; dismiss", noIncident + "1 service is down", ofFirst},
		"lone instance":     {nil, "work a; critical a; 1m; dismiss", noIncident + "1 instance is unhealthy", "instance a: its check fails"},
		"device":            {nil, "device valve; critical valve; 1m", noIncident + "a check of valve fails", "device valve: its check fails"},
		"beside a pause":    {nil, "ping j; pause j; " + pair + "critical a; dismiss", noIncident + "1 job is paused; a check of web fails", ofFirst},
		"lock": {
			nil, "lock cron x; lock cron y; critical " + contenderID("cron", "y") + "; 1m; dismiss",
			noIncident + "a check of cron fails", "lock cron: the check of " + contenderID("cron", "y") + " fails",
		},

		"batch work":       {nil, "work a web; work b web; 1m; critical a; dismiss", allIsWell, ""},
		"declared workers": {&wire.Expectation{Min: 1}, "work a web; work b web; 1m; critical a; dismiss", ofWeb, ofFirst},

		"person": {nil, "tab t ann; critical t; 1m", allIsWell, ""},
		"room":   {nil, "tab t ann; join m lobby t; critical m; 1m", allIsWell, ""},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			if c.declared != nil {
				w.declareWeb(*c.declared)
			}
			w.play(c.script)
			w.wantNotices(c.verdict, c.notices)
		})
	}
}

func TestNoticeStaysWithThoseWhoMaySeeIt(t *testing.T) {
	w := newWorld(t)
	w.play("device valve; leave valve") // it was seen, and so is listed
	hidden := w.command("device", "valve", "", "").(*registry.Grant)
	hidden.Choice = &presence.Choice{Status: lease.StatusInvisible}
	w.apply(hidden)
	w.play("serve a web; critical valve")

	w.ns = "shop"
	w.play("device till; critical till")
	w.wantNotices(noIncident+"a check of till fails", "device till: its check fails")

	w.ns = "default"
	w.wantNotices(allIsWell, "")
}

// checked registers an instance of web on the machine db1, as its agent would.
func (w *world) checked(id string, checks ...catalog.Check) {
	service := &catalog.Service{ID: id, Service: "web", Port: 80}
	spec := service.LeaseSpec("192.0.2.1")
	spec.Parent = lease.Parent{ID: "agent:db1", Epoch: w.Replica.Leases().EpochOf(w.ns, "agent:db1")}

	w.apply(&registry.Grant{NS: w.ns, ID: id, TTL: ttl, Spec: spec})
	w.record(catalog.ServicePrefix+id, catalog.Record{Service: service, Checks: checks})
}

func TestCheckInTheCatalogIsANotice(t *testing.T) {
	var (
		passing     = catalog.Check{ID: "load", Status: catalog.Passing, Output: `{"Status":"warning"}`}
		warning     = catalog.Check{ID: "disk", Status: catalog.Warning, Output: "91 %\nused"}
		failing     = catalog.Check{ID: "c1", Name: "raid", Status: catalog.Critical, Output: "degraded"}
		maintenance = catalog.Check{ID: catalog.MaintenancePrefix + "a", Status: catalog.Critical}
	)
	for name, c := range map[string]struct {
		ofMachine, ofInstance    []catalog.Check
		script, verdict, notices string
	}{
		"passing":        {[]catalog.Check{passing}, []catalog.Check{passing}, "1s", allIsWell, ""},
		"machine warns":  {[]catalog.Check{passing, warning}, nil, "1s", noIncident + "a check of db1 warns", "machine db1: its check disk warns: 91 % used"},
		"machine fails":  {[]catalog.Check{warning, failing}, nil, "1s", noIncident + "a check of db1 fails", "machine db1: its check raid fails: degraded"},
		"service warns":  {nil, []catalog.Check{warning}, "1s", noIncident + "a check of web warns", "service web: the check of a warns: 91 % used"},
		"warns for long": {[]catalog.Check{warning}, nil, "1m", "warning: Check of machine db1 warns", "machine db1: its check disk warns: 91 % used"},
		"maintenance":    {nil, []catalog.Check{maintenance, passing}, "drain a", allIsWell, ""},
		"failing in maintenance": {
			nil,
			[]catalog.Check{maintenance, failing},
			"drain a",
			noIncident + "a check of web fails", "service web: the check of a fails: degraded",
		},
		"dead instance":  {nil, []catalog.Check{failing}, "1m; fail a; dismiss", allIsWell, ""},
		"dead machine":   {[]catalog.Check{warning}, []catalog.Check{warning}, "20s; expire agent:db1; dismiss", allIsWell, ""},
		"stopped agent":  {[]catalog.Check{warning}, nil, "leave agent:db1", noIncident + "1 machine is stopped", ""},
		"displaced id":   {nil, []catalog.Check{warning}, "serve a web", allIsWell, ""},
		"beside trouble": {[]catalog.Check{warning}, nil, "1m; fail b", "warning: Service web is degraded; 1 more incident", "machine db1: its check disk warns: 91 % used"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.play("boot db1; serve b web")
			w.record(catalog.NodeKey("db1"), catalog.Record{Checks: c.ofMachine})
			w.checked("a", c.ofInstance...)

			w.play(c.script)
			w.wantNotices(c.verdict, c.notices)
		})
	}
}

func TestLargeCatalogFollowsItsChecks(t *testing.T) {
	w := newWorld(t)
	w.play("boot db1")
	for i := range stepSize {
		w.checked(fmt.Sprint("web-", i))
	}
	w.wantNotices(allIsWell, "")

	warning := catalog.Check{ID: "http", Status: catalog.Warning}
	w.checked("web-7", warning)
	w.wantNotices(noIncident+"a check of web warns", "service web: the check of web-7 warns")

	for i := range 2 * stepSize {
		w.checked(fmt.Sprint("web-", i))
	}
	w.record(catalog.NodeKey("db1"), catalog.Record{Checks: []catalog.Check{warning}})
	w.wantNotices(noIncident+"a check of db1 warns", "machine db1: its check http warns")

	w.record(catalog.NodeKey("db1"), catalog.Record{})
	w.checked("web-8", warning)
	w.play("25h; serve a pay") // the events are dropped before a snapshot has read them
	w.wantNotices("warning: Check of web-8 warns", "service web: the check of web-8 warns")
}

func TestReasonsNameTheCheckOnce(t *testing.T) {
	w := newWorld(t)
	w.play("boot db1")
	w.checked("a", catalog.Check{ID: "service:a", Status: catalog.Warning, Output: "429"})
	w.apply(
		&registry.Grant{NS: w.ns, ID: "b", TTL: ttl, Draining: true, Spec: lease.Spec{Service: "web", Port: 80, Check: lease.CheckResult{Critical: true, Output: "503"}}},
		&registry.Grant{NS: w.ns, ID: "c", TTL: ttl, Spec: lease.Spec{Service: "web"}},
	)

	d := w.description(thing.Service, "web")
	got := []string{d.Reason, d.Parts[0].Reason, d.Parts[1].Reason, d.Parts[2].Reason}
	want := []string{"2 of 3 instances healthy, 1 unhealthy; the check of b fails: 503", "its check warns: 429", "its check fails: 503", ""}
	if !slices.Equal(got, want) {
		t.Errorf("the reasons of the service and its instances are %q, want %q", got, want)
	}
}

func TestDrainedInstanceWithAFailingCheckIsANotice(t *testing.T) {
	w := newWorld(t)
	failed := []lease.Pair{{Key: catalog.MetaFailedChecks, Value: "503"}}
	w.apply(&registry.Grant{NS: w.ns, ID: "a", TTL: ttl, Draining: true, Spec: lease.Spec{Service: "web", Port: 80, Meta: failed}})
	w.play("serve b web")

	w.wantNotices(noIncident+"a check of web fails", "service web: the check of a fails: 503")
}

func TestConsulCheckWithoutAThingIsInTheVerdict(t *testing.T) {
	w := newWorld(t)
	w.play("serve a web")
	text, _ := json.Marshal(catalog.Record{Checks: []catalog.Check{{ID: "mem", Status: catalog.Warning}}})
	w.apply(&registry.Grant{NS: catalog.RecordNS(w.ns), ID: catalog.CheckPrefix + "mem", TTL: ttl, Spec: lease.Spec{Address: string(text)}})

	w.wantNotices(noIncident+"the Consul check mem warns", "")

	text, _ = json.Marshal(catalog.Record{OnNode: "ext", Checks: []catalog.Check{{ID: "c1", Name: "ping", Status: catalog.Critical}}})
	w.apply(&registry.Grant{NS: catalog.RecordNS(w.ns), ID: catalog.NodeKey("ext"), TTL: ttl, Spec: lease.Spec{Address: string(text)}})
	w.wantNotices(noIncident+"the Consul check mem warns; the Consul check c1 of the node ext fails", "")
}

// badRelease replaces three instances of web. The last two crash after their start.
func badRelease(verb string) string {
	const script = "V a web; V b web; V c web; 1m; leave a; V a web; 2s; leave b; V b web; 2s; fail b; leave c; V c web; 2s; fail c; "
	return strings.ReplaceAll(script, "V", verb)
}

func TestServiceThatHasSettledIsANotice(t *testing.T) {
	settled := badRelease("serve") + "11m; "
	const withMachine = "boot db1; serve a web; serve b web db1; 1m; leave a; serve a web; 2s; expire agent:db1; 11m; "

	for name, c := range map[string]struct{ script, want string }{
		"withdrawn":                  {settled + "1s", "1 of 3"},
		"almost a day later":         {settled + "23h50m", "1 of 3"},
		"a day later":                {settled + "24h", ""},
		"partly regained":            {settled + "serve x web", "2 of 3"},
		"regained":                   {settled + "serve x web; serve y web", ""},
		"regained and scaled in":     {settled + "serve x web; serve y web; 1m; leave x; leave y; 1m", ""},
		"after another incident":     {settled + "fail a; 5s; serve a web; 11m", "1 of 3"},
		"survivor is the newest":     {"serve a web; serve b web; 1m; leave a; serve c web; 2s; fail c; leave b; serve d web; 11m", "1 of 2"},
		"failed scale-out":           {"serve a web; 2h; serve b web; serve c web; 2s; fail b; fail c; 11m", "1 of 3"},
		"rolling deploy":             {"serve a web; serve b web; 1m; serve c web; 5s; leave a; serve d web; 5s; fail b; 11m", ""},
		"rolling deploy with a loss": {"serve a web; serve b web; 1m; serve c web; 5s; fail a; fail b; 11m", "1 of 2"},
		"replaced single instance":   {"serve a web; 2h; serve b web; 20s; fail a; 11m", ""},
		"batch work":                 {badRelease("work") + "11m", ""},
		"batch work with servers":    {"serve a web; 1m; work m web; 2s; fail m; 11m", ""},
		"dismissed":                  {badRelease("serve") + "dismiss; 11m", ""},
		"retired machine":            {withMachine + "dismiss", ""},
		"machine that is back":       {withMachine + "boot db1; 1m", "1 of 2"},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t)
			w.play(c.script)

			if c.want == "" {
				w.wantNotices(allIsWell, "")
			} else {
				w.wantNotices(noIncident+"web has settled at "+c.want, "service web: it has settled at "+c.want)
			}
		})
	}
}

func TestOnlyAMinimumClearsASettledService(t *testing.T) {
	w := newWorld(t)
	w.play(badRelease("serve") + "11m")

	w.declareWeb(wire.Expectation{GraceMS: 60_000})
	w.wantNotices(noIncident+"web has settled at 1 of 3", "service web: it has settled at 1 of 3")

	w.declareWeb(wire.Expectation{Min: 1})
	w.wantNotices(allIsWell, "")
}

func TestManyNoticesAreLimited(t *testing.T) {
	w := newWorld(t)
	for i := range maxUnlistedNotices + 1 {
		id := fmt.Sprintf("d%04d", i)
		w.apply(w.command("device", id, "", ""))
		w.apply(w.command("critical", id, "", ""))
	}
	w.play("serve y web; serve z web; critical z; dismiss")

	things := w.list(Query{Limit: wire.MaxLimit})
	if last := things[maxUnlistedNotices]; last.Name != "web" || last.Notice == "" {
		t.Errorf("the last notice is of %+v, want the service", last)
	}
	if beyond := things[maxUnlistedNotices+1]; beyond.Notice != "" || beyond.Reason != "its check fails" {
		t.Errorf("the device beyond the limit is %+v, want only a reason", beyond)
	}
	if got, want := w.verdict(wire.Voters{}, w.ns), noIncident+"a check of d0000 fails; a check of d0001 fails, among others"; got != want {
		t.Errorf("the verdict is %q, want %q", got, want)
	}
}

func TestUnknownExpectedMachineNeedsAnAgent(t *testing.T) {
	const needsAgent = "it needs an agent: run rollcall agent --node db1 --ns shop on it"
	for script, want := range map[string]bool{
		"expect machine db1; 1s":                             true,
		"expect machine db1; 1m":                             true,
		"boot db1; expect machine db1; leave agent:db1; 1m":  false,
		"boot db1; expect machine db1; expire agent:db1; 1m": false,
	} {
		w := newWorld(t)
		w.ns = "shop"
		w.play(script)

		got := w.list(Query{Limit: 1})[0]
		if (got.Reason == needsAgent) != want {
			t.Errorf("%s: the reason is %q, want the hint: %t", script, got.Reason, want)
		}
		if got.Severity == "" && got.Notice != needsAgent {
			t.Errorf("%s: the notice is %q, want the hint", script, got.Notice)
		}
	}
}

// BenchmarkNoticesOfACatalog has the most records that a catalog holds, ten for each machine.
func BenchmarkNoticesOfACatalog(b *testing.B) {
	w := newWorld(b)
	records := catalog.MaxRecords
	if testing.Short() {
		records = 100
	}

	w.play("boot db1")
	for i := range records {
		if i%10 == 0 {
			w.apply(w.command("boot", fmt.Sprint("m", i), "", ""))
		}
		w.checked(fmt.Sprint("web-", i), catalog.Check{ID: "http", Status: catalog.Passing, Output: "HTTP GET http://192.0.2.1/healthz: 200 OK"})
	}

	w.snapshot().Kinds(w.ns)
	for b.Loop() {
		w.snapshot().Kinds(w.ns)
	}
}
