//go:build deploy && linux

package packages_test

import (
	"os"
	"regexp"
	"testing"
)

// scheduler takes a while to stop, and reports whether its worker and its lock have lasted that long.
const scheduler = `#!/bin/bash
timeout 1h sleep 1h &
trap 'sleep 0.3; kill -0 $! && rollcall locks scheduler | grep -q "$ROLLCALL_ID" && echo "orderly $ROLLCALL_ID"; trap - TERM; kill $$' TERM
echo "working $ROLLCALL_ID"
wait`

// fromLocksGuide returns the code block of the guide that begins with a text.
func fromLocksGuide(t *testing.T, start string) string {
	t.Helper()
	page, err := os.ReadFile("../../docs/guides/locks.md")
	block := regexp.MustCompile("(?m)^" + regexp.QuoteMeta(start) + "[^`]*").Find(page)
	if block == nil {
		t.Fatalf("no block of the guide begins with %q: %v", start, err)
	}
	return string(block)
}

// awaitHolder returns the id under which the current run of the unit works.
func (m *machine) awaitHolder(t *testing.T) string {
	t.Helper()
	const holder = `journalctl -o cat _SYSTEMD_INVOCATION_ID=$(systemctl show --value --property InvocationID scheduler) | grep -oP '^working \K.*'`
	m.await(t, holder)
	return m.run(t, holder)
}

func (m *machine) holdLock(t *testing.T) {
	const (
		unit   = "/etc/systemd/system/scheduler.service"
		result = "systemctl show --value --property Result scheduler"
	)
	for path, text := range map[string]string{unit: fromLocksGuide(t, "# "+unit), "/opt/scheduler": scheduler, "/etc/scheduler.env": "ROLLCALL_ADDR=127.0.0.1\n"} {
		if err := os.WriteFile(m.root+path, []byte(text), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	m.run(t, "chmod 755 /opt/scheduler; chmod 600 /etc/scheduler.env; systemd-analyze verify --recursive-errors=no "+unit+"; systemctl start scheduler")

	// The watchdog ends the work of a frozen rollcall before the next holder starts. Then the unit rejoins the queue.
	m.awaitHolder(t)
	m.run(t, `systemctl kill --kill-who main --signal STOP scheduler
		rollcall lock scheduler -- sh -c '! pgrep -x "scheduler|sleep"'
		systemctl kill --kill-who main --signal CONT scheduler`)
	m.await(t, "systemctl show --value --property NRestarts scheduler | grep -x 1; systemctl is-active scheduler")

	// As at a shutdown, the program stops first, then the lock is released, and then the node stops.
	id := m.awaitHolder(t)
	m.run(t, `printf '[Unit]\nPropagatesStopTo=rollcall.service scheduler.service\n' >/run/systemd/system/both.target
		systemctl start both.target; systemctl stop both.target`)
	m.await(t, `test -z "$(pgrep -x rollcall)"`)
	m.await(t, "journalctl --unit scheduler | grep 'orderly "+id+"'")
	m.expect(t, result, "success")
	m.run(t, "systemctl start rollcall")
	m.await(t, "(rollcall why "+id+" || true) | grep left")

	// Stopping a standby is no failure either.
	m.expect(t, `rollcall lock scheduler -- sh -c 'systemctl start scheduler
		until journalctl --unit scheduler | grep -q "held by $ROLLCALL_ID"; do sleep 0.1; done
		systemctl stop scheduler'; `+result, "success")
}

func (m *machine) holdLockWithToken(t *testing.T) {
	token := m.run(t, admin+"exec 2>/dev/null; "+fromLocksGuide(t, "rollcall token create"))
	m.run(t, "echo ROLLCALL_TOKEN="+token+" >>/etc/scheduler.env; systemctl start scheduler")
	id := m.awaitHolder(t)
	m.run(t, "systemctl stop scheduler")
	m.await(t, "journalctl --unit scheduler | grep 'orderly "+id+"'")
}
