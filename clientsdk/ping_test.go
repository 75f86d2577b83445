package clientsdk

import (
	"errors"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/protocol/hostname"
)

func TestReportRunRepeatsTheSameReport(t *testing.T) {
	var asked journal[string]
	node := startServer(t, func(w http.ResponseWriter, r *http.Request) {
		if asked.add(r.RequestURI + " " + string(orPanic(io.ReadAll(r.Body)))); len(asked.all()) == 1 {
			panic(http.ErrAbortHandler)
		}
		w.Write([]byte(`{"state":"running"}`))
	})
	c := openClient(t, Config{Endpoints: []string{node.Host}, Namespace: "ops"})
	o := PingOptions{Schedule: "@daily", TZ: "UTC", Grace: time.Second, MaxDuration: time.Minute}
	job := orPanic(c.ReportRun(t.Context(), "job", o, wire.RunReport{ID: "r1", Start: true}))
	want := `/v1/jobs/job/runs?grace=1s&max_duration=1m0s&ns=ops&schedule=%40daily&tz=UTC {"id":"r1","start":true,"host":"` + hostname.Name() + `"}`
	if job.State != wire.JobRunning || !slices.Equal(asked.all(), []string{want, want}) {
		t.Errorf("asked %q, got %+v", asked.all(), job)
	}
	orPanic(c.ReportRun(t.Context(), "job", o, wire.RunReport{ID: "r2", Start: true, Once: true}))
	if claim := asked.all()[2]; !strings.Contains(claim, `"fired_at":`) {
		t.Errorf("a retry of %s could claim a later run", claim)
	}
}

func TestPingSendsOnlyWhatIsSet(t *testing.T) {
	var asked journal[string]
	node := startServer(t, func(w http.ResponseWriter, r *http.Request) {
		if asked.add(r.Method + " " + r.RequestURI); len(asked.all()) == 1 {
			panic(http.ErrAbortHandler) // the result is unknown, and the ping is sent again
		}
		w.Write([]byte(`{"id":"job","pinged":true}`))
	})
	c := openClient(t, Config{Endpoints: []string{node.Host}, Namespace: "ops"})
	for _, o := range []PingOptions{
		{},
		{TTL: 25 * time.Hour, Service: "cron", Address: "db:22", Tags: []string{"a", "b"}, Meta: map[string]string{"k": ""}},
		{Tags: []string{}, Failed: true, Reason: "disk full"},
	} {
		if !orPanic(c.Ping(t.Context(), "job", o)).Pinged {
			t.Error("the response was not returned")
		}
	}
	if _, err := c.Ping(t.Context(), "", PingOptions{}); !errors.Is(err, wire.CodeInvalidRequest) {
		t.Errorf("without an id: %v", err)
	}

	const post = "POST /v1/leases/job/ping?"
	host := "meta.rollcall_host=" + url.QueryEscape(hostname.Name())
	if want := []string{
		post + host + "&ns=ops",
		post + host + "&ns=ops",
		post + "address=db&meta.k=&" + host + "&ns=ops&port=22&service=cron&tag=a&tag=b&ttl=25h0m0s",
		post + "failed=true&" + host + "&ns=ops&reason=disk%20full&tag=",
	}; !slices.Equal(asked.all(), want) {
		t.Errorf("asked %q", asked.all())
	}
}
