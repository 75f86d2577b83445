package demo

import (
	"crypto/rand"
	"fmt"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

const (
	runEvery = 10 * time.Second
	runTTL   = 25 * time.Second // a job is late after two missed runs
	jobHost  = "batch1"
)

// job is a task that reports each of its runs.
type job struct {
	name    string
	takes   time.Duration // short, because only a run that began after a failure clears it
	output  string        // of a success, with a verb for a number
	failure string        // the output of a failure
}

func jobs() (all []program) {
	for _, j := range []job{
		{"backup", 900 * time.Millisecond, "dumping the database shop\nuploaded %d MB", "dumping the database shop\nwrite /backups/shop.dump: no space left on device"},
		{"send-invoices", 600 * time.Millisecond, "sent %d invoices", "connect to mail.example.com:587: connection refused"},
		{"clean-uploads", 300 * time.Millisecond, "removed %d old files", "remove /srv/uploads/tmp: permission denied"},
	} {
		all = append(all, program{id: j.name, kind: thing.Job, name: j.name, start: func(r *clientRun) { r.tasks.Go(func() { j.repeat(r) }) }})
	}
	return all
}

// repeat reports runs until the process ends. When the user makes the job fail or repairs it, it runs at once.
func (j job) repeat(r *clientRun) {
	for n := 0; ; n++ {
		// The id makes retries safe. The error only says that the process has ended.
		id := rand.Text()
		if retryEvery(r.ctx, retryPause, func() error { return j.report(r, id, n) }) == nil {
			r.ready.Store(true)
		}

		select {
		case <-r.ctx.Done():
			return
		case <-r.changed:
		case <-time.After(runEvery):
		}
	}
}

// report records the end of a run. It signals no start, so a job that is frozen or killed is always late, never hung.
func (j job) report(r *clientRun, id string, n int) error {
	spread := n * 7 % 20 // runs differ a little
	ping := clientsdk.PingOptions{TTL: runTTL}
	run := wire.RunReport{ID: id, Host: jobHost, DurationMS: j.takes.Milliseconds() * int64(90+spread) / 100, Output: fmt.Sprintf(j.output, 40+spread)}
	if r.failing.Load() {
		ping.Failed, ping.Reason, run.Output = true, "exit code 1", j.failure
	}

	_, err := r.sdk.ReportRun(r.ctx, j.name, ping, run)
	return err
}
