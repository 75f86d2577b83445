package docker

import (
	"syscall"
	"testing"
	"time"
)

// shutDownEngine plays what a container emits while Docker shuts down. Only an open stream gets those events,
// and the next engine has none of them.
func (b *bench) shutDownEngine(id, script string) {
	b.locked(func() { b.refuses = syscall.ECONNREFUSED })
	b.play(id, script)
	time.Sleep(time.Second)

	b.locked(func() {
		b.starts++
		b.events = nil
		b.emitted.Broadcast()
	})
	time.Sleep(time.Second)
}

func TestAnOrderlyRebootIsNoDeath(t *testing.T) {
	for container, script := range map[string]string{
		"exits at SIGTERM":        "kill=15, die=0 stop",
		"ignores SIGTERM":         "kill=15, kill=9, die=137 stop",
		"fails at SIGTERM":        "kill=15, die=1 stop",
		"outlives the engine":     "kill=15, kill=9, forget, die=137 forget",
		"is left by live-restore": "die=255 forget",
	} {
		for _, first := range []string{"agent", "engine"} {
			t.Run(container+", "+first+" first", func(t *testing.T) {
				inBubble(t, func(b *bench) {
					b.create("a", "", web)
					b.play("a", "start")

					if first == "agent" {
						b.stop()
						b.shutDownEngine("a", script)
					} else {
						b.shutDownEngine("a", script)
						b.stop()
					}

					b.boots++
					b.locked(func() { b.refuses = nil })
					b.must(b.startAgent())
					b.expect(time.Minute, "")
				})
			})
		}
	}
}

func TestAfterARebootNoContainerIsListedBeforeDockerResponds(t *testing.T) {
	inBubble(t, func(b *bench) {
		b.create("a", always, web)
		b.create("b", "", web)
		b.play("a", "start")
		b.play("b", "start")
		b.stop()
		b.shutDownEngine("a", "kill=15 die=0 stop")
		b.shutDownEngine("b", "kill=15 kill=9 die=137 stop")

		b.boots++
		b.must(b.startAgent())
		b.expect(time.Minute, "")

		b.play("a", "start")
		b.locked(func() { b.refuses = nil })
		b.expect(time.Minute, "a passing")
	})
}

func TestARebootHidesNoLaterCrash(t *testing.T) {
	inBubble(t, func(b *bench) {
		b.create("a", always, web)
		b.play("a", "start")
		b.stop()
		b.play("a", "kill=15 die=1 stop forget start")

		b.boots++
		b.must(b.startAgent())
		b.expect(time.Second, "a passing")

		b.stop()
		b.play("a", "die=3 forget")
		b.must(b.startAgent())
		b.expect(time.Second, "", "a: exit code 3")
	})
}
