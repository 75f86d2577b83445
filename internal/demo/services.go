package demo

import (
	"fmt"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/protocol/thing"
	"github.com/rollcall/rollcall/internal/sdk/holding"
	"github.com/rollcall/rollcall/internal/sdk/private"
)

const (
	workerCount = 12
	machineName = "db1"       // it is declared
	silencedID  = "worker-12" // it has a silence
)

// exampleAddress returns an address in a network that is reserved for examples. Nothing listens there.
func exampleAddress(host int) string { return fmt.Sprintf("192.0.2.%d", host) }

// instances returns the programs that register themselves.
func instances() (all []program) {
	for _, service := range []struct {
		name, version string
		count, port   int
		ttl           time.Duration
	}{
		{"web", "1.8.2", 9, 8080, 5 * time.Second},
		{"worker", "3.1.0", workerCount, 9100, 6 * time.Second},
		{"sensor", "2.4.0", 8, 5683, 8 * time.Second},
	} {
		for i := range service.count {
			all = append(all, instance(clientsdk.Registration{
				ID: fmt.Sprintf("%s-%d", service.name, i+1), Service: service.name, TTL: service.ttl,
				Address: exampleAddress(len(all) + 1), Port: service.port,
				Tags: []string{fmt.Sprintf("zone-%c", 'a'+i%3)},
				Meta: map[string]string{"version": service.version},
			}))
		}
	}
	return append(all, instance(clientsdk.Registration{ID: "log-shipper", TTL: 8 * time.Second}))
}

func instance(reg clientsdk.Registration) program {
	return program{id: reg.ID, service: reg.Service, kind: thing.Instance, name: reg.ID, start: func(r *clientRun) {
		r.keepLease(reg)
		if reg.Service == "worker" {
			r.ackMail(r.lease)
		}
	}}
}

// machines returns the programs that register the services of a host, as its agent does. They add few services,
// because the dashboard's first page has a line for each instance only up to six services.
func machines(version string) []program {
	machine := func(name string, host int, services ...clientsdk.ChildRegistration) program {
		agent := clientsdk.Registration{
			ID: catalog.MachineID(name), Service: catalog.AgentService, Address: exampleAddress(host), TTL: 5 * time.Second,
			Meta: map[string]string{catalog.MetaVersion: version},
		}
		for i := range services {
			services[i].Address = agent.Address
		}
		return program{id: agent.ID, service: agent.Service, kind: thing.Machine, name: name, start: func(r *clientRun) { r.keepLease(agent, services...) }}
	}

	return []program{
		machine(machineName, 30,
			clientsdk.ChildRegistration{ID: "postgres-1", Service: "postgres", Port: 5432},
			clientsdk.ChildRegistration{ID: "redis-1", Service: "redis", Port: 6379}),
		machine("edge1", 31, clientsdk.ChildRegistration{ID: "web-10", Service: "web", Port: 8080}),
		machine("edge2", 32, clientsdk.ChildRegistration{ID: "web-11", Service: "web", Port: 8080}),
	}
}

// keepLease registers the lease of the run, with its children.
func (r *clientRun) keepLease(reg clientsdk.Registration, children ...clientsdk.ChildRegistration) {
	private.Set(&reg, holding.Options{NoHost: true}) // the programs stand for many machines
	r.lease = r.sdk.Start(r.ctx, reg)
	r.tasks.Go(r.publishDraining)
	r.tasks.Go(func() {
		// It waits for the lease, and keeps trying until the process or the lease ends.
		_, err := r.lease.AddChildren(r.ctx, children)
		r.ready.Store(err == nil)
	})
}

// publishDraining keeps the state of the lease in step with r.draining. It tries until
// the cluster confirms: an update that fails for lack of a quorum may still take effect.
func (r *clientRun) publishDraining() {
	for {
		select {
		case <-r.ctx.Done():
			return
		case <-r.changed:
		}
		for r.lease.Err() == nil {
			state := "alive"
			if r.draining.Load() {
				state = "draining"
			}
			if _, err := r.lease.Update(r.ctx, wire.Patch{State: &state}); err == nil || !backoff.Sleep(r.ctx, retryPause) {
				break
			}
		}
	}
}
