package agent

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk/admin"
	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
	"github.com/rollcall/rollcall/internal/agent/link"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

const (
	healthyWeb = "service: {name: web, port: 80}"
	failingWeb = "service: {name: web, port: 80, check: {ttl: 1h}}"
	noServices = "services: []"
)

// host is an agent with one service file, and its cluster.
type host struct {
	*running
	server *rollcalltest.Server
	cfg    Config
}

func newHost(t *testing.T, file string) *host {
	h := &host{running: &running{t: t}, server: rollcalltest.New(t)}
	h.cfg = configOf(t, h.server, "m1")
	h.cfg.Services = filepath.Join(t.TempDir(), "services.yaml")

	h.startWith(file)
	return h
}

func (h *host) write(file string) {
	if err := os.WriteFile(h.cfg.Services, []byte(file), 0o600); err != nil {
		h.t.Fatal(err)
	}
}

func (h *host) startWith(file string) {
	h.write(file)
	h.running = start(h.t, h.cfg)
}

func (h *host) reload(file string) {
	h.write(file)
	h.want("PUT /v1/agent/reload", 200, "")
}

// describeHistory returns the grants and ends of web@m1, the oldest first, and each time that it became healthy.
func (h *host) describeHistory(ctx context.Context) (string, error) {
	events, err := admin.New(h.server.Client()).History(ctx, "web@m1", 0)

	var steps []string
	for _, e := range slices.Backward(events) {
		if end := e.Certificate; end != nil {
			exit := (*end.Meta)[catalog.MetaExit]
			steps = append(steps, strings.TrimSpace(fmt.Sprint(end.Service, " ", end.Cause, " ", exit)))
		}
		if e.Lease != nil {
			steps = append(steps, fmt.Sprint(e.Lease.Service, " ", e.Lease.State))
		}
	}
	return strings.Join(slices.Compact(steps), ", "), err
}

func (h *host) awaitHistory(want string) {
	h.t.Helper()
	testenv.Retry(h.t, 30*time.Second, func() error {
		got, err := h.describeHistory(h.t.Context())
		if err == nil && got != want {
			err = fmt.Errorf("got the history %q, want %q", got, want)
		}
		return err
	})
}

func TestRemovingAnInstanceFromItsFileRetiresIt(t *testing.T) {
	const retired = "web draining, web left retired"

	for name, story := range map[string]struct {
		file string
		play func(h *host)
		want string
	}{
		"reload":  {healthyWeb, func(h *host) { h.reload(noServices) }, "web alive, " + retired},
		"failing": {failingWeb, func(h *host) { h.reload(noServices) }, retired},
		"new id":  {healthyWeb, func(h *host) { h.reload("service: {name: web, id: www}") }, "web alive, " + retired},
		"new name": {healthyWeb, func(h *host) {
			h.reload("service: {name: www, id: web}")
		}, "web alive, web replaced, www alive"},
		"new name after a stop": {healthyWeb, func(h *host) {
			h.stop()
			h.startWith("service: {name: www, id: web}")
		}, "web alive, web left, " + retired + ", www alive"},
		"new name while drained": {healthyWeb, func(h *host) {
			h.drain()
			h.reload("service: {name: www, id: web}")
		}, "web alive, web draining, web replaced, www draining"},
		"restart": {healthyWeb, func(h *host) {
			h.end(link.ErrRestart)
			h.startWith(noServices)
		}, "web alive, " + retired},
		"stop and start": {healthyWeb, func(h *host) {
			h.stop()
			h.startWith(noServices)
			h.stop()
			h.startWith(noServices)
		}, "web alive, web left, " + retired},
		"start without a roster": {healthyWeb, func(h *host) {
			h.stop()
			if err := os.WriteFile(filepath.Join(h.cfg.Dir, "roster.json"), nil, 0o600); err != nil {
				h.t.Fatal(err)
			}
			h.startWith(noServices)
		}, "web alive, web left, " + retired},
		"crash and start": {healthyWeb, func(h *host) {
			h.end(link.ErrRestart)
			h.server.Expire("agent:m1")
			h.startWith(noServices)
		}, "web alive, web expired, " + retired},
		"deregistered before": {healthyWeb, func(h *host) {
			h.want("PUT /v1/agent/service/deregister/web", 200, "")
			h.awaitHistory("web alive, web left")
			h.stop()
			h.startWith(noServices)
		}, "web alive, web left, " + retired},
		"unreachable cluster": {healthyWeb, func(h *host) {
			h.server.Disconnect(h.cfg.Client)
			h.reload("service: {name: www, id: web}")
			h.reload(noServices)
			h.end(link.ErrRestart)
			h.server.Reconnect(h.cfg.Client)
			h.startWith(noServices)
		}, "web alive, " + retired},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			h := newHost(t, story.file)

			story.play(h)
			h.awaitHistory(story.want)
		})
	}
}

func TestOtherChangesRetireNothing(t *testing.T) {
	t.Parallel()
	h := newHost(t, healthyWeb)

	h.reload("service: {name: web, port: 81, tags: [new]}")

	t.Log("a removal is undone before the cluster hears of it")
	h.server.Disconnect(h.cfg.Client)
	h.reload(noServices)
	h.reload(healthyWeb)
	h.end(link.ErrRestart) // or else a request from between the reloads could still arrive
	h.server.Reconnect(h.cfg.Client)
	h.startWith(healthyWeb)
	h.await("GET /v1/catalog/service/web", 200, `"ServicePort":80`)

	t.Log("a program takes the instance over, and deregisters it later")
	h.want(`PUT /v1/agent/service/register {"Name":"web"}`, 200, "")
	h.reload(noServices)
	h.want("PUT /v1/agent/service/deregister/web", 200, "")
	h.awaitHistory("web alive, web left")
}

func (h *host) drain() {
	client := h.server.Client()
	l, err := client.Lease(h.t.Context(), "web@m1")
	if err == nil {
		_, err = admin.New(client).Patch(h.t.Context(), l.ID, wire.Patch{Epoch: l.Epoch, State: new("draining")})
	}
	if err != nil {
		h.t.Fatal(err)
	}
}
