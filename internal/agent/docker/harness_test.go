package docker

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/rollcall/rollcall/internal/agent/state"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/lib/notify"
)

// bench is a Watcher between a mock of Docker 29 and a mock of the cluster, in virtual time.
type bench struct {
	t       *testing.T
	options Options
	dir     string
	boots   int // of the machine
	store   *state.Store
	stop    func()

	mu         sync.Mutex // guards the rest
	containers map[string]*container
	objects    map[string]string // images and networks as JSON, by path; a proxy refuses all others
	events     []event
	emitted    notify.Signal
	skew       time.Duration
	refuses    error // the result of new requests to the engine
	starts     int   // of the engine; a new one breaks the streams
	cut        bool  // the cluster is out of reach
	podman     bool
	flushes    int
	exits      []string // with 0, that the cluster has seen
	deaths     []string // that the cluster has seen
	diedAt     string   // the address of the last one
	status     Status
	log        bytes.Buffer
}

func inBubble(t *testing.T, test func(b *bench)) {
	t.Setenv("DOCKER_HOST", "tcp://mock.invalid")
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		b := &bench{t: t, dir: dir, containers: map[string]*container{}, options: Options{Projects: []string{"shop"}}}
		b.must(b.startAgent())
		defer func() { b.stop() }()
		test(b)
	})
}

func (b *bench) must(err error) {
	b.t.Helper()
	if err != nil {
		b.t.Fatal(err)
	}
}

func (b *bench) locked(f func()) {
	b.mu.Lock()
	defer b.mu.Unlock()
	f()
}

// startAgent starts a Watcher, whose store runs no probes.
func (b *bench) startAgent() error {
	store, err := state.Open(state.Config{Dir: b.dir, Node: "n1", Address: "192.0.2.1"})
	b.must(err)
	w, err := New(Config{
		Options: b.options, Node: "n1", Boot: strconv.Itoa(b.boots), Store: store, Flush: b.flush, Logger: slog.New(slog.NewTextHandler(&b.log, nil)),
		Address: func() string { return "192.0.2.1" }, Report: func(s Status) { b.locked(func() { b.status = s }) },
	})
	b.must(err)
	w.engine.transport = b
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	b.store, b.stop = store, func() { cancel(); running.Wait(); b.must(store.Close()) }
	if err = w.Start(ctx); err == nil {
		running.Go(func() { w.Run(ctx) })
	}
	return err
}

func (b *bench) flush(context.Context) (err error) {
	records := b.store.Published().Records
	time.Sleep(10 * time.Millisecond)
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.cut {
		return errors.New("no leader")
	}
	b.flushes++
	for _, r := range records {
		if r.Container != nil || r.Failure != "" && !r.IsCritical() {
			b.t.Errorf("published %+v", r)
		}
		if r.Failure != "" {
			b.deaths = append(b.deaths, r.Service.ID+": "+r.Failure)
			b.diedAt = fmt.Sprint(r.Service.Address, ":", r.Service.Port)
		} else if r.Service != nil && r.Service.Meta[catalog.MetaExit] != "" {
			b.exits = append(b.exits, r.Service.ID+": "+r.Service.Meta[catalog.MetaExit])
		}
	}
	return nil
}

func (b *bench) now() time.Time { return time.Now().Add(b.skew) }

func (b *bench) RoundTrip(req *http.Request) (*http.Response, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err := cmp.Or(b.refuses, req.Context().Err()); err != nil {
		return nil, err
	}
	res := &http.Response{StatusCode: http.StatusOK, Header: http.Header{"Api-Version": {"1.52"}, "Date": {b.now().UTC().Format(http.TimeFormat)}}}
	if b.podman {
		res.Header.Set("Libpod-API-Version", "4.3.1")
	}
	var body any
	switch path, versioned := strings.CutPrefix(req.URL.Path, "/v1.52"); {
	case req.Method != http.MethodGet || !versioned && path != "/_ping":
		b.t.Errorf("unexpected request %s %s", req.Method, req.URL)
	case path == "/events":
		r, w := io.Pipe()
		go b.stream(req, w, b.starts)
		res.Body = r
		return res, nil
	case path == "/containers/json":
		var list []summary
		for _, c := range b.containers {
			if isRunning(c.State.Status) || c.State.Status == "restarting" {
				list = append(list, summary{c.ID, c.State.Status, c.Config.Labels})
			}
		}
		body = list
	case strings.HasPrefix(path, "/images/") || strings.HasPrefix(path, "/networks/"):
		if body = json.RawMessage(cmp.Or(b.objects[path], "{}")); b.objects[path] == "" {
			res.StatusCode = http.StatusForbidden
		}
	case versioned:
		c := b.containers[strings.Split(path, "/")[2]]
		if body = c; c == nil {
			res.StatusCode = http.StatusNotFound
		}
	}
	data, err := json.Marshal(body)
	res.Body = io.NopCloser(bytes.NewReader(data))
	return res, err
}

func (b *bench) stream(req *http.Request, w *io.PipeWriter, start int) {
	defer w.Close()
	defer context.AfterFunc(req.Context(), func() { w.Close() })()
	parse := func(name string) int64 {
		n, _ := strconv.ParseInt(strings.Replace(req.URL.Query().Get(name), ".", "", 1), 10, 64)
		return n
	}
	since, until := parse("since"), cmp.Or(parse("until"), 1<<62)
	for req.Context().Err() == nil {
		b.mu.Lock()
		events, next, left, broken := b.events, b.emitted.Next(), time.Unix(0, until).Sub(b.now()), b.starts != start
		b.mu.Unlock()
		for _, e := range events {
			if e.TimeNano >= since && e.TimeNano <= until && !broken {
				since = e.TimeNano + 1
				_ = json.NewEncoder(w).Encode(e) // fails when the reader is gone
			}
		}
		if left <= 0 || broken {
			return
		}
		select {
		case <-next:
		case <-time.After(left):
		case <-req.Context().Done():
		}
	}
}

// create adds a container with the address 172.18.0.2, which a JSON object may amend.
func (b *bench) create(id, amendment string, labels ...string) {
	c := &container{ID: id, Name: "/" + id}
	b.must(json.Unmarshal([]byte(`{"Config": {"Labels": {}, "ExposedPorts": {"80/tcp": {}}},
		"NetworkSettings": {"Networks": {"shop_default": {"IPAddress": "172.18.0.2"}}}}`), c))
	b.must(json.Unmarshal([]byte(cmp.Or(amendment, "{}")), c))
	for _, label := range labels {
		key, value, _ := strings.Cut(label, "=")
		c.Config.Labels[key] = value
	}
	b.locked(func() { b.containers[id] = c })
}

// play makes the engine act on a container. The Watcher sees the steps between two commas only
// after the last of them, as it does when it lags.
func (b *bench) play(id, script string) {
	for burst := range strings.SplitSeq(script, ",") {
		time.Sleep(time.Millisecond)
		b.locked(func() {
			steps := strings.Fields(burst)
			for i, step := range steps {
				b.act(b.containers[id], step, b.now().Add(time.Duration(i-len(steps))*time.Microsecond))
			}
			b.emitted.Broadcast()
		})
		synctest.Wait()
	}
}

func (b *bench) act(c *container, step string, at time.Time) {
	action, value, _ := strings.Cut(step, "=")
	e := event{Type: "container", Action: action, TimeNano: at.UnixNano()}
	e.Actor.ID, e.Actor.Attributes = c.ID, maps.Clone(c.Config.Labels)
	switch s := &c.State; action {
	case "start":
		s.Status, s.StartedAt, s.ExitCode, s.OOMKilled, s.Health.Status = "running", at.Add(-1), 0, false, value
	case "healthy":
		e.Action, s.Health.Status, s.Health.FailingStreak = "health_status: healthy", action, 0
	case "unhealthy":
		e.Action, s.Health.Status, s.Health.FailingStreak = "health_status: unhealthy", action, 3
		s.Health.Log = []struct{ Output string }{{"older"}, {value}}
	case "fail": // one probe
		s.Health.FailingStreak++
		s.Health.Log = []struct{ Output string }{{value}}
		return
	case "stop":
	case "pause":
		if s.Status = "paused"; s.Health.Status != "" {
			s.Health.Status = "unhealthy"
		}
	case "unpause":
		s.Status = "running"
	case "rename":
		c.Name = "/" + value
	case "kill":
		e.Actor.Attributes["signal"] = value
	case "oom":
		s.OOMKilled = true
	case "die":
		s.Status, e.Actor.Attributes["exitCode"] = "exited", value
		s.ExitCode, _ = strconv.Atoi(value)
	case "disconnect":
		c.NetworkSettings.Networks = nil
		e.Type, e.Actor.ID, e.Actor.Attributes = "network", "net", map[string]string{"container": c.ID}
	case "destroy":
		delete(b.containers, c.ID)
		return
	case "forget": // the engine's buffer overflows
		b.events = nil
		return
	default:
		b.t.Errorf("unknown step %s", step)
	}
	e.Actor.Attributes["name"] = c.Name[1:]
	b.events = append(b.events, e)
}

func (b *bench) record(id string) *catalog.Record {
	return b.store.Snapshot().Records[catalog.ServiceKey("n1", id)]
}

// describe lists the services with their states.
func (b *bench) describe() string {
	var lines []string
	for _, r := range b.store.Snapshot().Records {
		if r.Service == nil {
			continue
		}
		status := "passing"
		if i := slices.IndexFunc(r.Checks, func(c catalog.Check) bool { return c.Status == catalog.Critical }); r.Failure != "" {
			status = "dead"
		} else if slices.ContainsFunc(r.Checks, catalog.Check.IsMaintenance) {
			status = "draining"
		} else if i >= 0 {
			status = fmt.Sprintf("critical(%s)", r.Checks[i].Output)
		}
		lines = append(lines, r.Service.ID+" "+status)
	}
	slices.Sort(lines)
	return strings.Join(lines, ", ")
}

// expect compares the services, and the deaths that the cluster has seen, after a time.
func (b *bench) expect(after time.Duration, services string, deaths ...string) {
	b.t.Helper()
	time.Sleep(after)
	synctest.Wait()
	b.mu.Lock()
	defer b.mu.Unlock()
	if got := b.describe(); got != services || !slices.Equal(b.deaths, deaths) {
		b.t.Fatalf("got %q with the deaths %q, want %q with %q\n%s", got, b.deaths, services, deaths, &b.log)
	}
}
