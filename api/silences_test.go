package api_test

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
)

func (c *client) setSilence(members string) wire.Silence {
	c.t.Helper()
	return into[wire.Silence](c.do("POST", wire.PathSilences, `{"name":"db1",`+members+`}`).is(200))
}

// wantSilences compares a list with the reasons of its silences.
func (c *client) wantSilences(query, want string) {
	c.t.Helper()
	var got []string
	for _, s := range into[wire.Silences](c.do("GET", wire.PathSilences+query, "").is(200)).Silences {
		got = append(got, s.Reason)
	}
	if strings.Join(got, " ") != want {
		c.t.Errorf("silences%s: got %q, want %q", query, got, want)
	}
}

func rfc3339(t wire.Time) string { return t.Time().Format(time.RFC3339Nano) }

func TestPlannedSilencesOfOneNameStandBesideEachOther(t *testing.T) {
	const hour = 3_600_000
	testIncidents(t, func(t *testing.T, g *guardedServer) {
		now := g.setSilence(`"for_ms":3600000,"reason":"plain"`).CreatedAt
		later := g.setSilence(fmt.Sprintf(`"for_ms":3600000,"reason":"later","from":%q`, rfc3339(now+48*hour)))
		start := (now + 2*hour).Time()
		schedule := fmt.Sprintf("%d %d * * *", start.Minute(), start.Hour())
		g.setSilence(fmt.Sprintf(`"for_ms":1000,"reason":"replaced","schedule":" %s "`, schedule))
		daily := g.setSilence(fmt.Sprintf(`"for_ms":7200000,"reason":"daily","schedule":%q`, schedule))
		if later.Until != now+49*hour || !daily.From.Time().Equal(start.Truncate(time.Minute)) || daily.Until != daily.From+2*hour || daily.TZ != "UTC" {
			t.Errorf("set %+v and %+v", later, daily)
		}
		g.wantSilences("", "plain")
		g.wantSilences("?planned=true", "plain later daily")

		g.node.pass(2 * time.Hour)
		g.node.do(&registry.Check{}) // brings the wall time
		g.setSilence(`"for_ms":60000,"reason":"short"`)
		g.wantSilences("", "daily")
		if ended := into[wire.Silence](g.do("DELETE", "/v1/silences?name=db1", "").is(200)); ended != daily {
			t.Errorf("ended %+v", ended)
		}
		g.wantSilences("", "")
		g.do("DELETE", "/v1/silences?name=db1", "").refuses(wire.CodeNotFound)
		g.wantSilences("?planned=true", "later daily")

		g.node.pass(24 * time.Hour)
		g.node.do(&registry.Check{}) // brings the wall time
		g.wantSilences("", "daily")
		g.do("DELETE", "/v1/silences?name=db1&schedule=@daily", "").refuses(wire.CodeNotFound)
		g.do("DELETE", "/v1/silences?name=db1&schedule="+url.QueryEscape(schedule), "").is(200)
		g.wantSilences("?planned=true", "later")
		g.do("DELETE", "/v1/silences?name=db1&from="+rfc3339(later.From), "").is(200)
		g.wantSilences("?planned=true", "")
	})
}

func TestSenselessPlansAreRefused(t *testing.T) {
	testIncidents(t, func(t *testing.T, g *guardedServer) {
		refused := func(members, want string) {
			t.Helper()
			if got := g.do("POST", wire.PathSilences, `{"name":"db1",`+members+`}`).refuses(wire.CodeInvalidRequest); !strings.Contains(got.Error(), want) {
				t.Errorf("%s: got %v, want %q", members, got, want)
			}
		}
		soon := fmt.Sprintf(`"from":%q`, rfc3339(g.setSilence(`"for_ms":60000`).Until))
		refused(`"for_ms":0,"schedule":"@daily"`, "for_ms")
		for members, want := range map[string]string{
			`"schedule":"@daily",` + soon:     "not both",
			`"tz":"UTC",` + soon:              "only a schedule",
			`"from":"1970-01-01T00:00:00Z"`:   "over already",
			`"from":"9999-01-01T00:00:00Z"`:   "366 days",
			`"from":"tomorrow"`:               "RFC 3339",
			`"schedule":""`:                   "five time fields",
			`"schedule":"@every 1h"`:          "five time fields",
			`"schedule":"0 0 30 2 *"`:         "schedule",
			`"schedule":"0 0 29 2 *"`:         "once a year",
			`"schedule":"@daily","tz":"Mars"`: "time zone",
		} {
			refused(`"for_ms":1000,`+members, want)
		}
		g.setSilence(`"for_ms":1000,"schedule":"@yearly"`)
	})
}
