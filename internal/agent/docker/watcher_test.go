package docker

import (
	"fmt"
	"io/fs"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/consul"
	"github.com/rollcall/rollcall/internal/catalog"
)

const (
	web        = "rollcall.service=web"
	autoRemove = `{"HostConfig": {"AutoRemove": true}}`
	badCheck   = `{"Config": {"Healthcheck": {"Test": ["CMD", "PASSWORD=x", "psql"]}}}`
	stopByQuit = `{"Config": {"StopSignal": "SIGQUIT"}}`
)

type story struct{ container, script, services, death string }

func (s story) deaths() []string {
	if s.death == "" {
		return nil
	}
	return []string{"a: " + s.death}
}

func TestEventsDecideTheStateOfAService(t *testing.T) {
	for name, s := range map[string]story{
		"no health check":         {script: "start", services: "a passing"},
		"starting":                {script: "start=starting"},
		"healthy":                 {script: "start=starting, healthy", services: "a passing"},
		"unhealthy":               {script: "start=starting, healthy, unhealthy=503", services: "a critical(503)"},
		"check cannot start":      {container: badCheck, script: "start=starting, unhealthy=exec:PASSWORD=x", services: "a critical(exec:(hidden))"},
		"never healthy":           {script: "start=starting, unhealthy=503", services: "a critical(503)"},
		"paused":                  {script: "start, pause", services: "a draining"},
		"unpaused":                {script: "start, pause, unpause", services: "a passing"},
		"unpaused and unchecked":  {script: "start=healthy, pause, unpause", services: "a draining"},
		"renamed":                 {script: "start, rename=b", services: "b passing"},
		"disconnected":            {script: "start, disconnect"},
		"stopping":                {script: "start=healthy, kill=15, unhealthy, healthy", services: "a draining"},
		"stopped":                 {script: "start, kill=15, die=1"},
		"stopped too slowly":      {script: "start, kill=15, kill=9, die=137"},
		"stopped at once":         {container: stopByQuit, script: "start kill=3 die=131"},
		"own stop signal":         {container: stopByQuit, script: "start, kill=3", services: "a draining"},
		"SIGHUP":                  {script: "start, kill=1", services: "a passing"},
		"crash after SIGHUP":      {script: "start, kill=1, die=2", death: "exit code 2"},
		"restarted":               {script: "start, kill=15 die=143 start", services: "a passing"},
		"crash after a restart":   {script: "start, kill=15 die=143 start die=1", death: "exit code 1"},
		"finished":                {script: "start, die=0"},
		"killed":                  {script: "start, kill=9, die=137", death: "exit code 137"},
		"killed with --rm":        {container: autoRemove, script: "start, kill=9 die=137 destroy", death: "exit code 137"},
		"removed by force":        {script: "start, kill=9 die=137 destroy"},
		"killed by the kernel":    {script: "start, die=137", death: "exit code 137"},
		"oom before die":          {script: "start, oom die=137 start", services: "a passing", death: "out of memory (exit code 137)"},
		"oom after die":           {script: "start, die=137, oom", death: "out of memory (exit code 137)"},
		"oom of a child":          {script: "start, oom", services: "a passing"},
		"oom of an earlier run":   {script: "start, oom die=0, start, die=1", death: "exit code 1"},
		"crash while starting":    {script: "start=starting, die=3", death: "exit code 3"},
		"crash before inspection": {container: autoRemove, script: "start die=3 destroy", death: "exit code 3"},
		"crash and quick restart": {script: "start, die=3 start", services: "a passing", death: "exit code 3"},
		"events lag by a run":     {script: "start die=3 start", services: "a passing", death: "exit code 3"},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(b *bench) {
				b.create("a", s.container, web)
				b.play("a", s.script)
				b.expect(time.Second/2, s.services, s.deaths()...)
				b.expect(2*syncEvery, s.services, s.deaths()...)
			})
		})
	}
}

func TestRestartedAgentFindsOutWhatItMissed(t *testing.T) {
	for name, s := range map[string]story{
		"nothing":                 {services: "a passing"},
		"unhealthy":               {script: "unhealthy=503", services: "a critical(503)"},
		"stopping":                {script: "kill=15", services: "a draining"},
		"stopped too slowly":      {script: "kill=15 kill=9 die=137"},
		"crash and restart":       {script: "die=3 start", services: "a passing", death: "exit code 3"},
		"crash with --rm":         {container: autoRemove, script: "die=3 destroy", death: "exit code 3"},
		"lost crash":              {script: "die=3 forget", death: "exit code 3"},
		"lost oom":                {script: "oom die=137 forget", death: "out of memory (exit code 137)"},
		"lost stop":               {container: stopByQuit, script: "kill=3 die=131 forget"},
		"lost forced stop":        {script: "kill=15 kill=9 die=137 stop forget"},
		"lost removal":            {script: "die=3 forget destroy"},
		"lost restart":            {script: "die=0 start=starting forget"},
		"lost rename":             {script: "rename=b forget", services: "b passing"},
		"lost end of a slow stop": {script: "die=137 forget"},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(b *bench) {
				b.create("a", s.container, web)
				b.create("unknown", "", web)
				b.play("a", "start, die=9")
				b.expect(time.Second, "", "a: exit code 9")
				b.deaths = nil
				if b.play("a", "start"); strings.Contains(name, "slow stop") {
					b.play("a", "kill=15")
				}
				b.stop()
				b.play("a", s.script)
				b.play("unknown", "start die=1")
				b.must(b.startAgent())
				if got := b.describe(); s.death == "" && got != s.services || s.death != "" && got != "a dead" {
					t.Errorf("the first records to be published are %q", got)
				}
				b.expect(time.Second, s.services, s.deaths()...)
			})
		})
	}
}

func TestRestartOfTheEngineIsNoDeath(t *testing.T) {
	inBubble(t, func(b *bench) {
		b.create("a", "", web)
		b.create("restored", "", web)
		b.play("a", "start")
		b.play("restored", "start=healthy")
		b.locked(func() { b.refuses = syscall.ECONNREFUSED }) // but the stream stays open
		b.play("a", "unhealthy")
		b.expect(3*time.Second, "a passing, restored passing")
		b.play("a", "kill=15, kill=9 die=137")
		b.locked(func() { b.starts, b.events, b.containers["restored"].State.Health.Status = 1, nil, "starting" })
		b.play("a", "")
		b.expect(time.Hour, "restored passing")
		if !b.status.Down || strings.Count(b.log.String(), "cannot read from Docker") != 1 {
			t.Errorf("got %+v and the log\n%s", b.status, &b.log)
		}
		b.play("a", "start")
		b.locked(func() { b.refuses = nil })
		if b.expect(2*time.Second, "a passing, restored passing"); b.status.Down {
			t.Error("the engine is still shown as down")
		}
		b.play("a", "die=1")
		b.expect(time.Second/2, "restored passing", "a: exit code 1")
	})
}

func TestStartWithoutTheEngine(t *testing.T) {
	inBubble(t, func(b *bench) {
		for cause, advice := range map[error]string{fs.ErrNotExist: "DOCKER_HOST", fs.ErrPermission: "group_add"} {
			b.stop()
			b.refuses = cause
			if err := b.startAgent(); err == nil || !strings.Contains(err.Error(), advice) {
				t.Errorf("%v: got %v, want %q", cause, err, advice)
			}
		}
		b.stop()
		b.refuses = nil
		b.create("a", "", web)
		b.play("a", "start")
		b.must(b.startAgent())
		b.stop()

		b.refuses = fs.ErrNotExist // the machine boots
		b.must(b.startAgent())
		b.expect(time.Minute, "a draining")
		b.locked(func() { b.refuses = nil })
		b.expect(2*time.Second, "a passing")
		Forget(b.store)
		b.expect(0, "")
	})
}

func TestClockOfTheEngineMayDiffer(t *testing.T) {
	for _, skew := range []time.Duration{-time.Hour, time.Hour} {
		inBubble(t, func(b *bench) {
			b.stop()
			b.locked(func() { b.skew = skew }) // a stream of the mock can outlive the agent
			b.create("a", "", web)
			b.play("a", "start")
			b.must(b.startAgent())
			b.expect(0, "a passing")
			b.play("a", "die=1")
			b.expect(time.Second/2, "", "a: exit code 1")
		})
	}
}

func TestDeathWaitsForTheClusterButItsSuccessorDoesNot(t *testing.T) {
	inBubble(t, func(b *bench) {
		b.locked(func() { b.cut = true })
		b.create("a", "", web)
		b.create("b", "", web)
		b.play("a", "start, die=1")
		b.play("b", "start, die=2, start")
		b.expect(time.Second, "a dead, b dead")
		b.expect(holdAtMost, "a dead, b passing")
		b.stop()
		b.must(b.startAgent())
		b.locked(func() { b.cut = false })
		b.expect(time.Second, "b passing", "a: exit code 1")
	})
}

func TestCrowdOfDeathsSharesFlushes(t *testing.T) {
	inBubble(t, func(b *bench) {
		for i := range 50 {
			b.create(fmt.Sprint(i), "", web)
			b.play(fmt.Sprint(i), "start die=1")
		}
		time.Sleep(time.Second)
		b.locked(func() {
			if b.flushes > 10 || len(b.deaths) < 50 || b.describe() != "" {
				t.Errorf("%d flushes with %d deaths left %q", b.flushes, len(b.deaths), b.describe())
			}
		})
	})
}

func TestOtherServicesAndMaintenanceStay(t *testing.T) {
	inBubble(t, func(b *bench) {
		edit := func(id string, change func(*catalog.Edit)) {
			b.must(b.store.Put(t.Context(), catalog.ServiceKey("n1", id), func(e *catalog.Edit) error { change(e); return nil }))
		}
		b.create("a", "", web)
		b.play("a", "start")
		edit("a", func(e *catalog.Edit) { e.Record.PutCheck(catalog.Check{ID: catalog.MaintenancePrefix + "a"}) })
		b.play("a", "pause, unpause")
		b.expect(0, "a draining")
		edit("a", func(e *catalog.Edit) { e.Record.RemoveCheck(catalog.MaintenancePrefix + "a") })
		b.expect(0, "a passing")

		file, err := consul.ParseFileService([]byte(`{"name": "a"}`))
		b.must(err)
		edit("a", func(e *catalog.Edit) { file.ApplyTo(e, "n1") })
		b.play("a", "unhealthy")
		if b.expect(3*syncEvery, "a passing"); len(b.status.Refused) != 1 || strings.Count(b.log.String(), "cannot register") != 1 {
			t.Errorf("got %+v and the log\n%s", b.status, &b.log)
		}
		b.play("a", "die=1")
		if b.expect(time.Second, "a passing"); len(b.status.Refused) != 0 {
			t.Errorf("got %+v after its end", b.status)
		}
	})
}

func TestCheckOfALabelReplacesTheHealthCheck(t *testing.T) {
	inBubble(t, func(b *bench) {
		b.create("a", "", web, "rollcall.check.tcp=true")
		b.play("a", "start=starting, healthy")
		b.expect(0, "a critical()") // until its first probe
		b.play("a", "pause, unpause, unhealthy")
		b.expect(2*syncEvery, "a passing")
	})
}

func TestAContainerThatIgnoresItsStopSignalReturns(t *testing.T) {
	inBubble(t, func(b *bench) {
		b.create("a", "", web)
		b.play("a", "start, kill=15")
		b.expect(stopAtMost-syncEvery, "a draining")
		b.expect(3*syncEvery, "a passing")
		b.play("a", "die=4")
		b.expect(time.Second, "", "a: exit code 4")
	})
}
