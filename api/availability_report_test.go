package api_test

import (
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/policy"
)

const reportPath = wire.PathAvailabilityReport + "?"

func TestAvailabilityReportHasWhatTheCallerSelectsAndMaySee(t *testing.T) {
	testGuarded(t, tokensOptional, func(t *testing.T, g *guardedServer) {
		g.node.grantInstance("default", "api", "api-1")
		g.node.grantInstance("default", "rollcall-agent", "agent:db1")
		g.node.grantInstance("other", "web", "web-1")
		g.do("POST", "/v1/leases/backup/ping", "").is(201)
		g.do("PUT", "/v1/leases/valve", `{"owner":"valve"}`).is(201)

		list := func(query string, options ...option) string {
			var names []string
			for _, row := range into[wire.AvailabilityReport](g.do("GET", reportPath+query, "", options...).is(200)).Things {
				names = append(names, row.NS+"/"+row.Name)
			}
			return strings.Join(names, " ")
		}
		for query, want := range map[string]string{
			"":                             "default/api default/db1 default/backup",
			"kind=job,machine":             "default/db1 default/backup",
			"name=DB1&name=api&name=valve": "default/api default/db1",
			"everywhere=true&kind=service": "default/api other/web",
			"ns=unused":                    "",
			"month=last":                   "",
		} {
			if got := list(query); got != want {
				t.Errorf("%s: got %q, want %q", query, got, want)
			}
		}

		bound := showing(g.addToken(policy.Token{Role: wire.RoleReader, Namespaces: []string{"other"}}))
		if got := list("everywhere=true", bound); got != "other/web" {
			t.Errorf("a bound token: got %q, want other/web", got)
		}
		g.do("GET", reportPath+"ns=default", "", bound).is(403)
	})
}

func TestAvailabilityReportTakesAMonthInAZone(t *testing.T) {
	testGuarded(t, tokensOptional, func(t *testing.T, g *guardedServer) {
		g.node.grantInstance("default", "api", "api-1") // in November 2026
		since := time.Date(2026, 10, 1, 5, 0, 0, 0, time.UTC)
		until := since.AddDate(0, 1, 0)

		for _, month := range []string{"last", "2026-10"} {
			got := into[wire.AvailabilityReport](g.do("GET", reportPath+"tz=Etc/GMT+5&month="+month, "").is(200))
			if !got.Since.Time().Equal(since) || !got.Until.Time().Equal(until) {
				t.Errorf("%s: got %v to %v, want %v to %v", month, got.Since.Time(), got.Until.Time(), since, until)
			}
		}
	})
}

func TestAvailabilityReportSaysWhatIsWrongWithARequest(t *testing.T) {
	testGuarded(t, tokensOptional, func(t *testing.T, g *guardedServer) {
		g.node.grantInstance("default", "api", "api-1")
		inDays := func(days int) string { return time.UnixMilli(wallStart).AddDate(0, 0, days).UTC().Format(time.RFC3339) }

		for query, want := range map[string]string{
			"month=2999-01":          "begins in the future",
			"since=" + inDays(1):     "begins in the future",
			"month=1990-01":          "kept for 90 days",
			"until=" + inDays(-91):   "kept for 90 days",
			"month=12":               "such as 2026-12",
			"since=yesterday":        "RFC 3339",
			"tz=Local":               "such as Europe/Berlin",
			"tz=../../etc/localtime": "such as Europe/Berlin",
			"kind=lock":              "service, machine, job",
			"format=xlsx":            "json or csv",
			"name=a%0Ab":             "control characters",

			"month=last&since=" + inDays(-1):               "either month, or since and until",
			"since=" + inDays(-1) + "&until=" + inDays(-2): "since must be the earlier one",
			strings.Repeat("name=a&", 100) + "name=b":      "at most 100",
		} {
			if got := g.do("GET", reportPath+query, "").refuses(wire.CodeInvalidRequest).Detail; !strings.Contains(got, want) {
				t.Errorf("%.40s: got %q, want it to say %q", query, got, want)
			}
		}

		g.do("GET", reportPath+"since="+inDays(-200)+"&until="+inDays(-89), "").is(200)
	})
}

func TestAvailabilityReportIsAFileForSpreadsheets(t *testing.T) {
	testGuarded(t, tokensOptional, func(t *testing.T, g *guardedServer) {
		g.node.grantInstance("default", "007", "bond")

		got := g.do("GET", reportPath+"format=csv", "").is(200)
		if body := string(got.body); !strings.HasPrefix(body, "ns,kind,name,") || !strings.Contains(body, "\ndefault,service,'007,") {
			t.Errorf("got %q, want a header and the service '007", body)
		}
		for name, want := range map[string]string{"Content-Type": "text/csv", "Content-Disposition": "attachment"} {
			if value := got.Header.Get(name); !strings.HasPrefix(value, want) {
				t.Errorf("%s: got %q, want %s", name, value, want)
			}
		}
	})
}
