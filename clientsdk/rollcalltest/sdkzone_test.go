package rollcalltest_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
)

// A program pings when its work has ended, long after its scheduler has fired.
func TestDailyJobIsDueInTheZoneOfItsRuns(t *testing.T) {
	const took = 20 * time.Minute
	client := rollcalltest.New(t).Client()

	for id, c := range map[string]struct {
		variable, option string
		ahead            time.Duration // of the scheduler's clock
	}{
		"name":    {variable: "America/Bogota", ahead: -5 * time.Hour},
		"path":    {variable: ":/usr/share/zoneinfo/Asia/Tokyo", ahead: 9 * time.Hour},
		"rule":    {variable: "IST-5:30", ahead: 330 * time.Minute},
		"celery":  {variable: "America/Bogota"},
		"unknown": {variable: "Mars/Olympus"},
		"option":  {variable: "America/Bogota", option: "Asia/Tokyo", ahead: 9 * time.Hour},
	} {
		t.Run(id, func(t *testing.T) {
			t.Setenv("TZ", c.variable)
			fired := time.Now().Add(-took).Truncate(time.Minute)
			clock := fired.UTC().Add(c.ahead)
			options := clientsdk.PingOptions{Schedule: fmt.Sprintf("%d %d * * *", clock.Minute(), clock.Hour()), TZ: c.option}

			must(client.Ping(t.Context(), id, options))(t)

			var job wire.Job
			if _, _, err := client.Do(t.Context(), "GET", wire.PathJobs+"/"+id, nil, nil, &job); err != nil {
				t.Fatal(err)
			}
			if got, want := job.DueAt.Time(), fired.Add(24*time.Hour); !got.Equal(want) {
				t.Errorf("got a run due at %v in %s, want %v", got, job.TZ, want)
			}
		})
	}
}
