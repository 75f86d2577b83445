package agent

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/prometheus/client_golang/prometheus/promauto"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/agent/docker"
	"github.com/rollcall/rollcall/internal/agent/link"
)

// openDocker registers the containers that run now, or removes all containers if Docker is off.
func (a *Agent) openDocker(ctx context.Context) (err error) {
	if !a.cfg.Docker.Enabled {
		docker.Forget(a.store)
		return nil
	}
	with := promauto.With(a.metrics.registry)
	connected := with.NewGauge(prometheus.GaugeOpts{Name: metricPrefix + "docker_connected", Help: "1 while the agent can read from Docker."})
	refused := with.NewGauge(prometheus.GaugeOpts{Name: metricPrefix + "docker_refused", Help: "Containers that the agent cannot register."})
	connected.Set(1)
	a.docker, err = docker.New(docker.Config{
		Options: a.cfg.Docker, Node: a.cfg.Node, Boot: readBootID(), Store: a.store, Flush: a.link.Flush, Logger: a.cfg.Logger,
		Address: func() string { return *a.address.Load() },
		Report: func(s docker.Status) {
			connected.Set(oneIf(!s.Down))
			refused.Set(float64(len(s.Refused)))
			a.link.SetProblem("docker", describeDocker(s))
			for _, label := range docker.SettlingLabels {
				a.link.SetProblem(label, describeAmbiguities(s, label))
			}
		},
	})
	if err != nil {
		return err
	}
	return a.docker.Start(ctx)
}

// stopAfterContainers stops the agent after told has ended. The agent leaves only if its containers
// stop too. Otherwise it is probably being replaced, so it keeps the lease for its successor.
func (a *Agent) stopAfterContainers(running, told context.Context, stop context.CancelCauseFunc) {
	select {
	case <-running.Done():
		return
	case <-told.Done():
	}

	cause := context.Cause(told)
	if !errors.Is(cause, link.ErrRestart) && !docker.AwaitStops(running, a.store) {
		a.cfg.Logger.Info("containers still run, so they stay listed; start the agent again before its lease expires", "ttl", a.cfg.TTL)
		cause = link.ErrRestart
	}
	stop(cause)
}

// describeDocker returns the most urgent problem, or "".
func describeDocker(s docker.Status) string {
	switch {
	case s.Down:
		return "cannot read from Docker, so changes of containers go unnoticed"
	case s.Podman:
		return docker.PodmanWarning
	case len(s.Refused) > 1:
		return fmt.Sprintf("cannot register %d containers, among them %s", len(s.Refused), s.Refused[0])
	case len(s.Refused) == 1:
		return "cannot register " + s.Refused[0]
	}
	return ""
}

// describeAmbiguities lists what a label would settle, as far as it fits into the meta of a lease.
func describeAmbiguities(s docker.Status, label string) string {
	var texts []string
	for _, a := range s.Ambiguities {
		if a.Label == label {
			texts = append(texts, a.Text)
		}
	}

	list := strings.Join(texts, ", ")
	for n := len(texts) - 1; n > 0 && len(list) > wire.MaxMetaValue; n-- {
		list = fmt.Sprintf("%s, and %d more in the agent's log", strings.Join(texts[:n], ", "), len(texts)-n)
	}
	return list
}
