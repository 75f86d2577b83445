package alert

import (
	"strings"
	"testing"
	"time"
)

func TestAlertsLinkToTheNarrowestPage(t *testing.T) {
	died := func(id, service string) *Alert {
		return &Alert{key: key{kindDied, id}, ID: id, Service: service, Phase: firing, Text: strings.Repeat("x", 1700)}
	}
	told := died("db-1", "db")
	told.Told = firing
	for page, alerts := range map[string][]*Alert{
		"lease/a%3Ab%40all%2F1": {died("a:b@all/1", "web"), told},
		"service/web":           {died("web-1", "web"), died("web-2", "web")},
		"":                      {died("web-1", "web"), died("db-2", "db")},
	} {
		r := Receiver{NS: "shop", Dashboard: "https://n1.example/"}
		send := func(f Format) request { r.Format = f; return r.buildRequests(alerts, false, time.Now())[0] }
		want := "https://n1.example/#/" + page + "?ns=shop"
		if got := send(Ntfy).header.Get("Click"); got != want {
			t.Errorf("ntfy links to %q, want %q", got, want)
		}
		if got := string(send(Slack).body); !strings.Contains(got, `\n`+want+`"`) {
			t.Errorf("Slack gets no last line %q: %s", want, got)
		}
		if got := string(send(Alertmanager).body); strings.Count(got, `"generatorURL":"https://n1.example/#/lease/`) != 2 {
			t.Errorf("Alertmanager gets no link for each instance: %s", got)
		}
	}
}

func TestTheDashboardOfANode(t *testing.T) {
	for endpoint, want := range map[string]Dashboard{
		"https://n1.example:7700":   "https://n1.example:7700/",
		"http://n1.example/a/":      "http://n1.example/a/",
		"http://localhost:7700":     "",
		"http://127.0.0.2:7700":     "",
		"http://[::1]:7700":         "",
		"http://0.0.0.0:7700":       "",
		"http://me:hush@n1.example": "",
	} {
		if got := DashboardOf(endpoint); got != want {
			t.Errorf("%s: %q, want %q", endpoint, got, want)
		}
	}
}
