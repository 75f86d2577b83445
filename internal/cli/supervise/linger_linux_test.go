package supervise

import (
	"syscall"
	"testing"
)

// escapists starts processes outside of the command's group, and runs the file finish once it exists.
const escapists = `timeout 600 sh -c 'trap "echo TERM >stray-got" TERM; echo $$ >stray; while :; do sleep 0.05; done' &
bash -c 'set -m; sleep 600 & echo $! >orphan'
setsid sh -c 'echo $$ >daemon; while [ -e job ]; do sleep 0.05; done' &
echo $PPID >watchdog
until [ -s finish ]; do sleep 0.05; done; . ./finish`

func TestStraysEndHoweverTheCommandEnds(t *testing.T) {
	write := func(name, text string) func(*site) { return func(s *site) { s.write(name, text) } }
	kill := func(signal syscall.Signal) func(*site) {
		return func(s *site) { s.check(syscall.Kill(s.pid("holder"), signal)) }
	}
	lingering := func(then func(*site)) func(*site) {
		return func(s *site) {
			s.write("finish", "exit 0")
			s.read("lingering")
			then(s)
		}
	}
	for name, c := range map[string]struct {
		ttl, linger string
		end         func(*site)
		result      string
	}{
		"exit":               {long, "50ms", write("finish", "exit 0"), "code 0, stopped false"},
		"crash":              {long, "1h", write("finish", "kill -9 $$"), "code 137, stopped false"},
		"lost":               {short, "1h", write("lost", ""), "code 143, stopped true"},
		"SIGTERM":            {long, "1h", kill(syscall.SIGTERM), "code 143, stopped false"},
		"lingering, cut off": {short, "1h", lingering(write("cut", "")), "code 0, stopped true"},
		"lingering, SIGTERM": {long, "1h", lingering(kill(syscall.SIGTERM)), "code 143, stopped false"},
		"lingering, SIGKILL": {short, "1h", lingering(kill(syscall.SIGKILL)), ""},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, c.ttl, escapists)
			s.start(briefGrace + " LINGER=" + c.linger + " exec hold sh job")
			s.read("stray")
			s.read("orphan")
			s.read("daemon")
			c.end(s)
			s.awaitDead("watchdog")
			for name, want := range map[string]bool{"stray": true, "orphan": true, "daemon": false} {
				if s.isDead(name) != want {
					t.Errorf("%s is dead: %v", name, !want)
				}
			}
			s.want("stray-got", "TERM")
			if c.result != "" {
				s.want("result", c.result+", error <nil>")
				s.want("cut-short", "true")
			}
		})
	}
}

func TestLeftoversMayFinish(t *testing.T) {
	for name, prefix := range map[string]string{"in the group": "", "in another group": "timeout 600 "} {
		t.Run(name, func(t *testing.T) {
			s := newSite(t, long, prefix+`sh -c 'until [ -e lingering ]; do sleep 0.01; done; sleep 0.1; [ -e result ] || echo whole >out' & exit 7`)
			s.start("LINGER=1h exec hold sh job")
			s.want("result", "code 7, stopped false, error <nil>")
			s.want("cut-short", "false")
			s.want("out", "whole")
		})
	}
}

func TestStrayThatIsStoppedAfterACleanShutdownIsReported(t *testing.T) {
	s := newSite(t, long, `trap 'exit 0' TERM; timeout 600 sh -c 'echo >ready; exec sleep 600' & wait`)
	s.start("LINGER=1h exec hold sh job")
	s.read("ready")
	s.check(syscall.Kill(s.pid("holder"), syscall.SIGTERM))
	s.want("result", "code 0, stopped false, error <nil>")
	s.want("cut-short", "true")
}

func TestCtrlCEndsTheLingering(t *testing.T) {
	for name, line := range ways {
		t.Run(name, func(t *testing.T) {
			c := newSite(t, long, "sleep 600 &").shell("LINGER=1h " + line)
			c.read("lingering")
			c.press(ctrlC)
			c.want("result", "code 130, stopped false, error <nil>")
			c.want("cut-short", "true")
		})
	}
}
