//go:build deploy && linux

package kubernetes_test

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
)

// applications is the namespace in which the files of deploy/kubernetes run.
type applications struct {
	*namespace
	nodes *release
}

// awaitWebInstances waits for count new pods of web, and until rollcall lists exactly these, by name and address.
func (a *applications) awaitWebInstances(count int, old ...pod) []pod {
	a.t.Helper()
	pods := a.awaitReady("app=web", count, old...)
	var want []string
	for _, p := range pods {
		want = append(want, fmt.Sprintf("%s %s:8080 alive", p.name, p.ip))
	}

	await(a.t, func() error {
		var page wire.AlivePage
		a.nodes.query(&page, "alive", "web")
		var got []string
		for _, lease := range page.Alive {
			got = append(got, fmt.Sprintf("%s %s:%d %s", lease.ID, lease.Address, lease.Port, lease.State))
		}
		if !slices.Equal(got, want) {
			return fmt.Errorf("got the instances %q, want %q", got, want)
		}
		return nil
	})
	return pods
}

// awaitScheduler waits for two new pods of scheduler, of which one works and the other waits.
func (a *applications) awaitScheduler(old ...pod) (working, standby pod) {
	a.t.Helper()
	pods := a.awaitReady("app=scheduler", 2, old...)
	await(a.t, func() error {
		lock := a.schedulerLock()
		if len(lock.Holders) != 1 || lock.Waiting != 1 {
			return fmt.Errorf("got the lock %+v, want one holder and one waiter", lock)
		}

		step := fmt.Sprint("working ", lock.Holders[0].Epoch)
		for i, p := range pods {
			if strings.Contains(a.kubectl("logs", p.name, "--tail", "5"), step) {
				working, standby = p, pods[1-i]
				return nil
			}
		}
		return errors.New("no pod works under the holder's epoch")
	})
	return working, standby
}

func (a *applications) schedulerLock() (lock wire.Lock) {
	a.t.Helper()
	a.nodes.query(&lock, "locks", "scheduler")
	return lock
}

// runReport starts a job from the CronJob, and waits for its condition Complete or Failed.
func (a *applications) runReport(name, condition string) {
	a.t.Helper()
	a.kubectl("create", "job", name, "--from", "cronjob/report")
	a.kubectl("wait", "job/"+name, "--for", "condition="+condition, "--timeout", timeout.String())
}

func (a *applications) reportJob() (job wire.Job) {
	a.t.Helper()
	a.nodes.query(&job, "jobs", "show", "report")
	return job
}

func (a *applications) awaitReportState(want string) {
	a.t.Helper()
	await(a.t, func() error {
		if job := a.reportJob(); job.State != want {
			return fmt.Errorf("got the job %+v, want the state %s", job, want)
		}
		return nil
	})
}

// leases returns the leases of web and scheduler by their ids.
func (a *applications) leases() map[string]wire.Lease {
	a.t.Helper()
	var web wire.AlivePage
	a.nodes.query(&web, "alive", "web")
	lock := a.schedulerLock()

	byID := map[string]wire.Lease{}
	for _, lease := range slices.Concat(web.Alive, lock.Holders, lock.Waiters) {
		byID[lease.ID] = lease
	}
	return byID
}

// awaitRenewals waits until each lease has been renewed for more than its TTL, or has ended. A
// holder that has lost the nodes keeps its lease for that long, so an earlier check could miss the loss.
func (a *applications) awaitRenewals() {
	a.t.Helper()
	deadline := time.Now().Add(wire.DefaultTTL)
	await(a.t, func() error {
		for id, lease := range a.leases() {
			if lease.RenewedAt.Time().Before(deadline) {
				return fmt.Errorf("%s was last renewed at %v", id, lease.RenewedAt)
			}
		}
		return nil
	})
}

// wantSameLeases checks that no application has lost a lease or its place in the lock's queue.
func (a *applications) wantSameLeases(want map[string]wire.Lease) {
	a.t.Helper()
	sameEpoch := func(a, b wire.Lease) bool { return a.Epoch == b.Epoch }
	if got := a.leases(); !maps.EqualFunc(got, want, sameEpoch) {
		a.t.Errorf("got the leases %+v, want %+v", got, want)
	}
}

// failures returns the failures in the open and ended incidents of the applications.
func (a *applications) failures() (failures []wire.Failure) {
	a.t.Helper()
	for _, incident := range a.incidents() {
		failures = append(failures, incident.Failures...)
	}
	return failures
}

func (a *applications) incidents() []wire.Incident {
	a.t.Helper()
	var list wire.Incidents
	a.nodes.query(&list, "incidents", "--all")
	return list.Incidents
}

func (a *applications) wantNoIncident() {
	a.t.Helper()
	if got := a.incidents(); len(got) != 0 {
		a.t.Errorf("got the incidents %+v, want none", got)
	}
}

// awaitFailure waits for a failure of the id whose description contains the text.
func (a *applications) awaitFailure(id, text string) {
	a.t.Helper()
	matches := func(f wire.Failure) bool { return f.ID == id && strings.Contains(f.Text, text) }
	await(a.t, func() error {
		if got := a.failures(); !slices.ContainsFunc(got, matches) {
			return fmt.Errorf("got the failures %+v, want one of %s with %q", got, id, text)
		}
		return nil
	})
}
