//go:build deploy && linux

package alerts_test

import (
	"encoding/json"
	"fmt"
	"image"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/common/model"
)

// dashboard has the members of Grafana's JSON model that grafana.json uses.
type dashboard struct {
	ID                               *int
	UID, Title, Description, Refresh string
	Tags                             []string
	SchemaVersion, GraphTooltip      int
	Editable                         bool
	Time                             struct{ From, To string }
	Panels                           []panel
	Templating                       struct{ List []variable }
}

type variable struct {
	Name, Label, Type, Query string
	Datasource               datasource
	Refresh, Sort            int
}

type datasource struct{ Type, UID string }

type panel struct {
	ID                       int
	Type, Title, Description string
	GridPos                  struct{ X, Y, W, H int }
	Datasource               datasource
	Options                  map[string]any
	FieldConfig              struct {
		Defaults struct {
			Unit, NoValue     string
			Min, Decimals     float64
			Color, Thresholds map[string]any
			Mappings          []any
		}
		Overrides []any
	}
	Targets []struct {
		RefID, Expr, LegendFormat string
		Instant                   bool
	}
	Collapsed bool    // of a row
	Panels    []panel // of a collapsed row
}

func readDashboard(t *testing.T) (d dashboard) {
	t.Helper()
	decoder := json.NewDecoder(strings.NewReader(read(t, dashboardFile)))
	decoder.DisallowUnknownFields()
	check(t, decoder.Decode(&d))
	return d
}

func TestDashboardFollowsGrafanasModel(t *testing.T) {
	d := readDashboard(t)
	if d.ID != nil || d.UID == "" || d.Title == "" || d.SchemaVersion == 0 {
		t.Error("an import needs a uid, a title, a schemaVersion, and null as the id")
	}
	units := []string{"none", "short", "s", "bytes", "percentunit", "ops", "reqps"}
	grid := image.Rect(0, 0, 24, 1000)
	placed := make(map[int]image.Rectangle)
	for _, p := range d.Panels {
		area := image.Rect(0, 0, p.GridPos.W, p.GridPos.H).Add(image.Pt(p.GridPos.X, p.GridPos.Y))
		if area.Empty() || !area.In(grid) {
			t.Errorf("%s is not on the grid: %v", p.Title, area)
		}
		for id, other := range placed {
			if id == p.ID || other.Overlaps(area) {
				t.Errorf("%s has the id or the place of panel %d", p.Title, id)
			}
		}
		placed[p.ID] = area
		if p.Type == "row" && len(p.Panels) == 0 {
			continue
		}
		if p.Type != "stat" && p.Type != "timeseries" || !slices.Contains(units, p.FieldConfig.Defaults.Unit) {
			t.Errorf("%s: unknown type %q or unit %q", p.Title, p.Type, p.FieldConfig.Defaults.Unit)
		}
		if p.Datasource != (datasource{"prometheus", "${datasource}"}) || len(p.Targets) == 0 {
			t.Errorf("%s does not query the data source of the variable", p.Title)
		}
		for i, target := range p.Targets {
			if want := string(rune('A' + i)); target.RefID != want {
				t.Errorf("%s: refId %q, want %q", p.Title, target.RefID, want)
			}
			for _, s := range selector.FindAllString(target.Expr, -1) {
				want := `job="$job"`
				if strings.HasPrefix(strings.TrimLeft(s, "( "), "rollcall_agent_") {
					want = `job="$agents"`
				}
				if !strings.Contains(s, want) {
					t.Errorf("%s: %s mixes all clusters, want %s", p.Title, s, want)
				}
			}
		}
	}
}

var (
	labelValues = regexp.MustCompile(`^label_values\((.+), (\w+)\)$`)
	legendLabel = regexp.MustCompile(`\{\{(\w+)\}\}`)
)

// checkDashboard sends every query of the dashboard, with its variables replaced as Grafana
// replaces them. Each must return numbers with the labels that its legend shows.
func checkDashboard(t *testing.T, m *monitor, c *cluster) {
	d := readDashboard(t)
	variables := strings.NewReplacer("$job", c.job, "$agents", agentsJob, "$__rate_interval", model.Duration(scaled(time.Minute)).String())
	for _, p := range d.Panels {
		for _, target := range p.Targets {
			expr := variables.Replace(target.Expr)
			m.awaitData(t, expr)
			for _, label := range legendLabel.FindAllStringSubmatch(target.LegendFormat, -1) {
				m.awaitData(t, fmt.Sprintf("count by (%s) (%s) unless on (%[1]s) vector(1)", label[1], expr))
			}
		}
	}
	for _, v := range d.Templating.List {
		if v.Type == "datasource" {
			continue
		}
		parts := labelValues.FindStringSubmatch(v.Query)
		if parts == nil {
			t.Fatalf("variable %s: cannot evaluate %q", v.Name, v.Query)
		}
		var values struct{ Data []string }
		check(t, getJSON(t.Context(), "http://"+m.prometheus+"/api/v1/label/"+parts[2]+"/values?match[]="+url.QueryEscape(parts[1]), &values))
		if want := variables.Replace("$" + v.Name); !slices.Contains(values.Data, want) {
			t.Errorf("variable %s offers %q, but not %q", v.Name, values.Data, want)
		}
	}
}
