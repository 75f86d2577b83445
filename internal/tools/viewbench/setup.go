package main

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/localcluster"
)

const (
	namespaces   = 10
	perService   = 3 // instances
	ownersInRoom = 50
	failingJobs  = 5 // their incidents stay open, and the others end

	leaseTTLMS = 24 * 60 * 60 * 1000 // so that nothing must be renewed
	fillers    = 64                  // concurrent requests
)

// setup says what a cluster holds. Services and jobs are spread over the namespaces, and each job has one
// incident. All owners are in the default namespace: half of them are devices, and the others are in rooms.
type setup struct {
	services, jobs, owners int
}

var setups = map[string]setup{
	"empty": {},
	"usual": {services: 300, jobs: 1_000, owners: 5_000},
	"large": {services: 3_000, jobs: 10_000, owners: 50_000},
}

// namespaceOf returns the namespace of the service or the job with a number.
func namespaceOf(number int) string {
	if number%namespaces == 0 {
		return wire.DefaultNS
	}
	return fmt.Sprint("team-", number%namespaces)
}

func instance(service, number int) wire.NamedRegistration {
	return wire.NamedRegistration{
		ID: fmt.Sprintf("service-%d-%d", service, number),
		Registration: wire.Registration{
			Service: fmt.Sprint("service-", service),
			Address: fmt.Sprintf("host-%d.example", (service+number)%500),
			Port:    8000 + service,
			TTLMS:   leaseTTLMS,
		},
	}
}

func ownedLease(number int) wire.NamedRegistration {
	if number%2 == 0 {
		name := fmt.Sprint("device-", number)
		return wire.NamedRegistration{ID: name, Registration: wire.Registration{Owner: name, Service: "devices", TTLMS: leaseTTLMS}}
	}

	name := fmt.Sprint("person-", number)
	room := fmt.Sprint("room-", number/2/ownersInRoom)
	return wire.NamedRegistration{ID: name + ":tab", Registration: wire.Registration{Owner: name, Service: room, TTLMS: leaseTTLMS}}
}

func (s setup) fill(ctx context.Context, c *cluster) error {
	if err := s.register(ctx, c); err != nil {
		return err
	}
	if s.jobs == 0 {
		return nil
	}

	// Few jobs are in trouble at once, so that no limit of open incidents applies.
	err := inParallel(s.jobs, func(job int) error { return reportRuns(ctx, c, job, 0, 1, 0) })
	if err != nil {
		return err
	}
	if err := inParallel(failingJobs, func(job int) error { return reportRuns(ctx, c, job, 1) }); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, startTimeout)
	defer cancel()
	return localcluster.Poll(ctx, c.Processes(), func(ctx context.Context) error {
		backoff.Sleep(ctx, time.Second) // a count takes CPU time from the evaluation
		ended, open, err := countIncidents(ctx, c)
		if err == nil && (ended+open < s.jobs || open != failingJobs) {
			err = fmt.Errorf("got %d ended and %d open incidents, want %d and %d", ended, open, s.jobs-failingJobs, failingJobs)
		}
		return err
	})
}

func (s setup) register(ctx context.Context, c *cluster) error {
	byNS := map[string][]wire.NamedRegistration{}
	for service := range s.services {
		ns := namespaceOf(service)
		for number := range perService {
			byNS[ns] = append(byNS[ns], instance(service, number))
		}
	}
	for number := range s.owners {
		byNS[wire.DefaultNS] = append(byNS[wire.DefaultNS], ownedLease(number))
	}

	for ns, leases := range byNS {
		for batch := range slices.Chunk(leases, wire.MaxRegistrations) {
			var response wire.Registered
			if err := c.call(ctx, http.MethodPost, "/v1/registrations?ns="+ns, wire.Registrations{Leases: batch}, &response); err != nil {
				return err
			}
			if response.Rejected > 0 {
				return fmt.Errorf("%d registrations were rejected", response.Rejected)
			}
		}
	}
	return nil
}

// reportRuns reports a run of a job for each exit code. The job's next run is due in about half a year.
func reportRuns(ctx context.Context, c *cluster, job int, exitCodes ...int) error {
	month := (time.Now().Month()+5)%12 + 1
	schedule := fmt.Sprintf("%d %d %d %d *", job%60, job%24, job%28+1, month)

	for _, code := range exitCodes {
		query := url.Values{"ns": {namespaceOf(job)}, "schedule": {schedule}, "exit": {fmt.Sprint(code)}}
		path := fmt.Sprintf("/v1/jobs/job-%d/runs?%s", job, query.Encode())
		report := wire.RunReport{Host: fmt.Sprint("host-", job%500), DurationMS: 1500, Output: "copied 1,204 files"}
		if err := c.call(ctx, http.MethodPost, path, report, nil); err != nil {
			return err
		}
	}
	return nil
}

func countIncidents(ctx context.Context, c *cluster) (ended, open int, err error) {
	for number := range namespaces {
		var list wire.Incidents
		if err := c.call(ctx, http.MethodGet, "/v1/incidents?state=all&limit=1&ns="+namespaceOf(number), nil, &list); err != nil {
			return 0, 0, err
		}
		ended += list.Total - list.Open
		open += list.Open
	}
	return ended, open, nil
}

// inParallel calls do with each number below count.
func inParallel(count int, do func(number int) error) error {
	errs := make([]error, fillers)
	var workers sync.WaitGroup
	for worker := range fillers {
		workers.Go(func() {
			for number := worker; number < count && errs[worker] == nil; number += fillers {
				errs[worker] = do(number)
			}
		})
	}
	workers.Wait()
	return cmp.Or(errs...)
}
