package node

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/job"
	"github.com/rollcall/rollcall/registry/core"
)

// BenchmarkDeclareJobs declares as many scheduled jobs as a namespace can have at a real node, with the
// request of rollcall expect -f. Each round changes all of them.
func BenchmarkDeclareJobs(b *testing.B) {
	schedules := []string{
		"%d %d * * *", "%d %d * * 1-5", "%d %d/6 * * *", "%d %d 1 */3 *", "%d %d L * *", "%d %d * * 5L", "%d %d 29 2 *",
		"Mon..Fri %[2]d:%[1]d", "Sat *-*-1..7 %[2]d:%[1]d", "*-12~01 %[2]d:%[1]d America/Chicago",
	}
	zones := []string{"UTC", "Europe/Berlin", "America/New_York", "Asia/Kolkata", "Australia/Sydney", "America/Santiago", "Africa/Cairo"}
	n, stop := startLoneNode(b, newPostbox(nil, "webhook"), true)
	defer stop()
	for n.store.Rules() < core.LatestRules {
		time.Sleep(10 * time.Millisecond)
	}
	for round := 0; b.Loop(); round++ {
		var file wire.Declaration
		for i := range job.MaxJobsPerNS {
			file.Expectations = append(file.Expectations, wire.Expectation{
				Subject:  wire.Subject{Kind: wire.SubjectJob, Name: fmt.Sprint("job-", i)},
				Schedule: fmt.Sprintf(schedules[i%len(schedules)], (i/24+round)%60, i%24), TZ: zones[i%len(zones)],
			})
		}
		body, _ := json.Marshal(file)
		r, err := http.Post("http://"+n.HTTPAddr()+wire.PathExpectations, "application/json", bytes.NewReader(body))
		if err != nil {
			b.Fatal(err)
		}
		text, _ := io.ReadAll(r.Body)
		if r.Body.Close(); r.StatusCode != http.StatusOK {
			b.Fatalf("%s: %s", r.Status, text)
		}
	}
}
