package incident_test

import (
	"encoding/json"
	"os"
	"reflect"
	"testing"

	"github.com/rollcall/rollcall/internal/tools/incidenttest"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/tables"
)

// upgrades are scripts that a leader of release 2bfe3d4f has played up to the upgrade. The file that releasedRecords
// reads has what that leader stored, and cannot be made again with a later release.
var upgrades = map[string]struct {
	before, open, after string
	differs             bool // today's rules store another incident
}{
	"an outage": {
		before: "server web-1; 1m; fail web-1; 1m",
		open:   "service web died 0/1",
		after:  "1h; news:; paged:; server web-1; 29s; paged:; 2s; paged: service web recovered; open:",
	},
	"a failure within its grace": {
		before: "server web-1; 1m; fail web-1; 10s",
		open:   "service web died 0/1",
		after:  "19s; paged:; 2s; paged: service web",
	},
	"a fleet at rest": {
		before: "server web-1 web-2 web-3; up web-worker; 1m; fail web-1; 1h",
		open:   "service web died 3/4", differs: true,
		after: "1h; news:; server web-1; 2s; news: web-1 back, service web recovered",
	},
	"a worker beside a dead server": {
		before: "server web-1; 1m; fail web-1; 1m; up web-migrate; 1m",
		open:   "service web died 0/1",
		after:  "1h; paged:; server web-2; 31s; paged: service web recovered",
	},
	"a shortage that has got worse": {
		before: "server web-1 web-2 web-3; expect service web min=3; 1m; fail web-1; 1m; fail web-2; 1m",
		open:   "service web died 1/3",
		after:  "1h; paged:; fail web-3; 31s; paged: service web; server web-1 web-2 web-3; 5m; paged: service web recovered",
	},
	"a relapse that waits": {
		before: "server web-1; 1m; fail web-1; 1m; server web-1; 1m; fail web-1; 1m; server web-1; 10s",
		open:   "service web died 1/1",
		after:  "1m; paged: service web recovered; open:; fail web-1; 31s; paged: service web",
	},
	"a crash loop": {
		before: "server web-1; 1m;" + rounds(9, "fail web-1; 1s; server web-1; 4s"),
		open:   "service web died 1/1 flapping", differs: true,
		after: rounds(20, "fail web-1; 1s; server web-1; 4s") + "paged:; 30s; paged: service web recovered; 10m; open:",
	},
	"a registration as the heartbeat": {
		before: "unrenewed;" + rounds(30, "up web-1; 3s"),
		open:   "service web crash_loop 1/1 flapping", differs: true,
		after: "1s; paged: service web recovered;" + rounds(30, "up web-1; 3s") + "paged:",
	},
	"a scale-in with one kill": {
		before: "server web-1 web-2 web-3 web-4 web-5; 5m; kill web-5; 1s; leave web-4; 5m",
		open:   "service web died 3/5",
		after:  "5m; news:; 10s; news: service web withdrawn; paged:",
	},
	"a machine, a job and a silence": {
		before: "agent db1; up app; 1m; silence id app 1h; fail agent:db1 app; ping-fail backup; 1m",
		open:   "machine db1 died 0/1, job backup died 0/1, instance app died 0/1",
		after:  "agent db1; ping backup; 2s; paged: machine db1 recovered, job backup recovered; 59m; paged: instance app",
	},
}

// releasedRecords returns the cursor and the incidents, by the name of the upgrade.
func releasedRecords(t *testing.T) (records map[string][]tables.Record) {
	data, err := os.ReadFile("testdata/2bfe3d4f.json")
	if err == nil {
		err = json.Unmarshal(data, &records)
	}
	if err != nil {
		t.Fatal(err)
	}
	return records
}

func TestStoredIncidentsEndByTodaysRules(t *testing.T) {
	stored := releasedRecords(t)
	for name, u := range upgrades {
		t.Run(name, func(t *testing.T) {
			p := &player{World: incidenttest.NewWorld(t, registry.Retention{})}
			for _, step := range steps(u.before) {
				p.play(step)
			}
			p.MustApply(&registry.WriteIncidents{Records: stored[name]})
			p.FailOver()

			p.told = p.Source.Stored().Cursor.Step
			p.paged = p.told
			p.playAll("open: " + u.open + "; news:;" + u.after)
		})
	}
}

// A leader of the last release may follow this one, in a mixed cluster or after a rollback. It must find what it
// would have stored itself.
func TestReleasedLeaderFindsItsFields(t *testing.T) {
	stored := releasedRecords(t)
	for name, u := range upgrades {
		if u.differs {
			continue
		}

		p := newPlayer(t, "")
		p.playAll(u.before)
		records := p.Replica.Tables().List(tables.OpenIncidents)
		if got, want := sharedFields(t, records), sharedFields(t, stored[name]); !reflect.DeepEqual(got, want) {
			t.Errorf("%s:\n got %v\nwant %v", name, got, want)
		}
	}
}

// sharedFields decodes the open incidents among some records, without the fields that a leader can do without.
func sharedFields(t *testing.T, records []tables.Record) map[string]any {
	incidents := map[string]any{}
	for _, r := range records {
		if r.Table != tables.OpenIncidents {
			continue
		}
		var fields map[string]any
		if err := json.Unmarshal([]byte(r.Value), &fields); err != nil {
			t.Fatal(err)
		}

		memo, _ := fields["memo"].(map[string]any)
		servers, _ := memo["servers"].(map[string]any)
		delete(memo, "pages")
		delete(memo, "regained_at")
		delete(memo, "unsure_at")
		delete(servers, "heard_at")
		outage, _ := fields["outage"].(map[string]any)
		delete(outage, "back_at")
		delete(fields, "comeback") // each leader computes these
		delete(fields, "silences") // no alert depends on it
		incidents[r.Name] = fields
	}
	return incidents
}
