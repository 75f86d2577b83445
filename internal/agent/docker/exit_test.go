package docker

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/catalog"
)

const (
	always    = `{"HostConfig": {"RestartPolicy": {"Name": "always"}}}`
	onFailure = `{"HostConfig": {"RestartPolicy": {"Name": "on-failure"}}}`
	loopOf3   = "exit code 0, but it keeps restarting: 3 runs in a row ended within 10s (restart: always)"
)

func TestWhatAnExitMeans(t *testing.T) {
	var (
		leave, crash       = verdict{}, verdict{failure: "exit code 1"}
		finished, recycled = verdict{exit: catalog.ExitFinished}, verdict{exit: catalog.ExitRecycled}
		removed            = verdict{exit: catalog.ExitRemoved}
		loop, loopUnless   = verdict{failure: loopOf3}, verdict{failure: strings.Replace(loopOf3, "always", "unless-stopped", 1)}
	)
	policies := [...]string{"no", "on-failure", "always", "unless-stopped"}

	for _, row := range []struct {
		exit exit
		want [len(policies)]verdict
	}{
		{exit{code: 1}, [...]verdict{crash, crash, crash, crash}},
		{exit{code: 1, prompted: true}, [...]verdict{crash, crash, crash, crash}},
		{exit{code: 1, stopped: true}, [...]verdict{leave, leave, leave, leave}},
		{exit{stopped: true}, [...]verdict{leave, leave, leave, leave}},
		{exit{prompted: true}, [...]verdict{leave, leave, leave, leave}},
		{exit{}, [...]verdict{finished, finished, recycled, recycled}},
		{exit{removed: true}, [...]verdict{removed, removed, recycled, recycled}},
		{exit{shortRuns: 2}, [...]verdict{finished, finished, recycled, recycled}},
		{exit{shortRuns: 3}, [...]verdict{finished, finished, loop, loopUnless}},
	} {
		for i, policy := range policies {
			row.exit.policy = policy
			if got := row.exit.judge(); got != row.want[i] {
				t.Errorf("%+v means %+v, want %+v", row.exit, got, row.want[i])
			}
		}
	}
}

// expectExits compares the exits with 0 that the cluster has seen.
func (b *bench) expectExits(want ...string) {
	b.t.Helper()
	b.locked(func() {
		if !slices.Equal(b.exits, want) {
			b.t.Errorf("the cluster has seen the exits %q, want %q", b.exits, want)
		}
	})
}

func TestTheClusterLearnsOfASuccess(t *testing.T) {
	for name, s := range map[string]struct {
		story
		exit catalog.Exit
	}{
		"listed":                  {story{script: "start, die=0"}, catalog.ExitFinished},
		"never listed":            {story{script: "start die=0"}, catalog.ExitFinished},
		"never healthy":           {story{script: "start=starting, die=0"}, catalog.ExitFinished},
		"with --rm":               {story{container: autoRemove, script: "start, die=0 destroy"}, catalog.ExitRemoved},
		"gone before inspection":  {story{container: autoRemove, script: "start die=0 destroy"}, catalog.ExitRemoved},
		"started again at once":   {story{script: "start, die=0 start", services: "a passing"}, catalog.ExitFinished},
		"just after a crash":      {story{container: onFailure, script: "start, die=1 start die=0", death: "exit code 1"}, catalog.ExitFinished},
		"recycled":                {story{container: always, script: "start, die=0"}, catalog.ExitRecycled},
		"stopped":                 {story{script: "start, kill=15, die=0 stop"}, ""},
		"stopped with --signal":   {story{script: "start, kill=2, die=0, stop"}, ""},
		"told to exit":            {story{script: "start, kill=2, die=0"}, ""},
		"success between crashes": {story{script: "start, die=1 start die=0 start die=1", death: "exit code 1"}, ""},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(b *bench) {
				b.create("a", s.container, web)
				b.play("a", s.script)
				time.Sleep(time.Second)
				b.locked(func() { b.deaths = slices.Compact(b.deaths) }) // two crashes may share a flush

				if b.expect(0, s.services, s.deaths()...); s.exit == "" {
					b.expectExits()
				} else {
					b.expectExits("a: " + string(s.exit))
				}
			})
		})
	}
}

func TestStopWithAnotherSignalIsNoCrash(t *testing.T) {
	for name, s := range map[string]story{
		"stop after die":         {script: "start, kill=2, die=130, stop"},
		"stop before die":        {script: "start, kill=2, stop, die=130"},
		"too slow":               {script: "start, kill=2, kill=9, die=137, stop"},
		"SIGKILL":                {script: "start, kill=9, die=137, stop"},
		"restart":                {script: "start, kill=2 die=130 stop start", services: "a passing"},
		"crash after a restart":  {script: "start, kill=2 die=130 stop start kill=1 die=1", death: "exit code 1"},
		"docker kill --signal 2": {script: "start, kill=2, die=130", death: "exit code 130"},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(b *bench) {
				b.create("a", "", web)
				b.play("a", s.script)
				b.expect(time.Second, s.services, s.deaths()...)
			})
		})
	}
}

func TestOnlyShortRunsInARowAreALoop(t *testing.T) {
	inBubble(t, func(b *bench) {
		b.create("a", always, web)
		runFor := func(durations ...time.Duration) {
			for _, d := range durations {
				b.play("a", "start")
				time.Sleep(d)
				b.play("a", "die=0")
				b.locked(func() { b.containers["a"].State.Status = "restarting" })
				time.Sleep(syncEvery) // Docker's longest delay
			}
		}

		runFor(shortRun, shortRun, shortRun, time.Second, time.Second, shortRun, time.Second, 0)
		b.expect(0, "")
		runFor(time.Second)
		b.expect(0, "", "a: "+loopOf3)
	})
}

func TestARecycledContainerDoesNotWaitForTheCluster(t *testing.T) {
	inBubble(t, func(b *bench) {
		b.locked(func() { b.cut = true })
		b.create("a", always, web)
		b.play("a", "start, die=0, start")
		b.expect(0, "a passing")
	})
}

func TestRestartedAgentReportsOnlyTheLatestSuccess(t *testing.T) {
	for script, exits := range map[string][]string{
		"start die=0":                {"a: finished"},
		"start die=0 destroy":        {"a: finished"},
		"start die=0 start die=1":    nil,
		"start kill=15 die=0 stop":   nil,
		"start kill=15 forget die=0": nil,
	} {
		t.Run(script, func(t *testing.T) {
			inBubble(t, func(b *bench) {
				b.create("a", "", web)
				b.play("a", "start, die=1")
				b.expect(time.Second, "", "a: exit code 1")

				b.stop()
				b.play("a", script)
				b.must(b.startAgent())
				b.expect(time.Second, "", "a: exit code 1")
				b.expectExits(exits...)
			})
		})
	}
}

func TestSuccessWaitsForTheClusterAcrossARestart(t *testing.T) {
	inBubble(t, func(b *bench) {
		b.locked(func() { b.cut = true })
		b.create("a", "", web)
		b.play("a", "start, die=0, forget")
		b.expect(time.Minute, "a draining")

		b.stop()
		b.locked(func() { b.cut = false })
		b.must(b.startAgent())
		b.expect(time.Second, "")
		b.expectExits("a: finished")
	})
}

func TestUnpauseIsNoFailureBelowTheRetries(t *testing.T) {
	for script, want := range map[string]string{
		"start=healthy, fail=503, pause, unpause":          "a draining",
		"start=healthy, pause, unpause, fail=503":          "a draining",
		"start=healthy, fail=503, pause, unpause, healthy": "a passing",
		"start=healthy, fail=503, pause, unpause fail=503": "a critical(503)",
	} {
		t.Run(script, func(t *testing.T) {
			inBubble(t, func(b *bench) {
				b.create("a", `{"Config": {"Healthcheck": {"Retries": 2}}}`, web)
				b.play("a", script)
				b.expect(2*syncEvery, want)
			})
		})
	}
}

func TestPodmanIsNamedOnce(t *testing.T) {
	inBubble(t, func(b *bench) {
		if b.stop(); b.status.Podman {
			t.Error("Docker is taken for Podman")
		}

		b.locked(func() { b.podman = true })
		b.must(b.startAgent())
		b.expect(3*syncEvery, "")
		if !b.status.Podman || strings.Count(b.log.String(), PodmanWarning) != 1 {
			t.Errorf("got %+v and the log\n%s", b.status, &b.log)
		}
	})
}

func TestARunThatWasNeverHealthyDiesAtItsOwnAddress(t *testing.T) {
	for script, want := range map[string]string{"start=starting, die=1": "172.18.0.2:80", "start=starting die=1": "a:0"} {
		inBubble(t, func(b *bench) {
			b.create("a", "", web)
			b.play("a", script)

			b.expect(time.Second, "", "a: exit code 1")
			if b.diedAt != want {
				t.Errorf("%s: got %s, want %s", script, b.diedAt, want)
			}
		})
	}
}
