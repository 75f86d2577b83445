//go:build e2e

package e2e_test

import (
	"net"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

// unit is a node as the package runs it, with the test in the role of systemd.
type unit struct {
	*process
	monitor string // URL

	mu       sync.Mutex
	messages string // that were received and not yet awaited
}

func newUnit(t *testing.T, p *process) *unit {
	t.Helper()
	addr := clustertest.Addr(t)
	name := "@rollcall-e2e-" + addr // abstract, and as unique as the port
	socket, err := net.ListenPacket("unixgram", name)
	if err != nil {
		t.Fatal(err)
	}
	u := &unit{process: p, monitor: "http://" + addr}
	p.env = append(p.env, "NOTIFY_SOCKET="+name, "WATCHDOG_USEC=1000000", "ROLLCALL_MONITOR_ADDR="+addr, "ROLLCALL_WHEN_REMOVED=wait")
	var reader sync.WaitGroup
	reader.Go(func() {
		for buffer := make([]byte, 4096); ; {
			n, _, err := socket.ReadFrom(buffer)
			if err != nil {
				return
			}
			u.mu.Lock()
			u.messages += string(buffer[:n]) + "\n"
			u.mu.Unlock()
		}
	})
	t.Cleanup(func() { socket.Close(); reader.Wait() })
	return u
}

// await waits for messages that match the pattern, and drops them and all earlier ones.
func (u *unit) await(pattern string) (match string) {
	u.t.Helper()
	eventually(u.t, time.Minute, u.id+" sends "+pattern, func() bool {
		u.mu.Lock()
		defer u.mu.Unlock()
		at := regexp.MustCompile(pattern).FindStringIndex(u.messages)
		if at != nil {
			match, u.messages = u.messages[at[0]:at[1]], u.messages[at[1]:]
		}
		return at != nil
	})
	return match
}

func (u *unit) awaitLog(pattern string) {
	u.t.Helper()
	eventually(u.t, time.Minute, u.id+" logs "+pattern, func() bool { return regexp.MustCompile(pattern).MatchString(u.log()) })
}

// checkUnready checks that the process is healthy, and not ready for the given reason.
func (u *unit) checkUnready(reason string) {
	u.t.Helper()
	if a := get(u.monitor, "/readyz", nil); a.status != 503 || !strings.Contains(a.problem.Detail, reason) {
		u.t.Errorf("%s: /readyz: want 503 with %q, got %v: %s", u.id, reason, a, a.problem.Detail)
	}
	if out, code := (cluster{}).command("healthcheck", "--live", "--addr", u.monitor); code != 0 {
		u.t.Errorf("%s is not healthy: %s", u.id, out)
	}
}

// checkExcluded checks that the process waits with its ports closed, and stops it.
func (u *unit) checkExcluded(reason string) {
	u.t.Helper()
	u.await("STATUS=not ready: .*" + reason)
	u.await("WATCHDOG=1")
	u.checkUnready(reason)
	if !strings.Contains(download(u.t, u.monitor+"/metrics"), "\nrollcall_removed 1\n") {
		u.t.Errorf("%s: rollcall_removed is not 1", u.id)
	}
	for _, addr := range []string{u.http, u.raft, u.goss} {
		if conn, err := net.Dial("tcp", addr); err == nil {
			conn.Close()
			u.t.Errorf("%s still listens on %s", u.id, addr)
		}
	}
	u.stop()
	u.await("STOPPING=1")
}

func startUnits(t *testing.T, c cluster) (units []*unit) {
	t.Helper()
	for _, p := range c {
		units = append(units, newUnit(t, p))
		p.start()
	}
	for _, u := range units {
		u.await("STATUS=ready")
	}
	return units
}

func TestServiceStartsWithoutItsPeers(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, 3)
	first := newUnit(t, c[0])
	first.start()
	first.await("EXTEND_TIMEOUT_USEC=")
	first.await("READY=1\nSTATUS=not ready: this node belongs to no cluster yet")
	first.await("WATCHDOG=1")
	first.checkUnready("belongs to no cluster yet")
	onMonitor, onHTTP := get(first.monitor, "/readyz", nil).problem, get(first.endpoint(), "/readyz", nil).problem
	if onMonitor.Code != onHTTP.Code || onMonitor.Status != onHTTP.Status {
		t.Errorf("/readyz is %+v on the monitor port, and %+v on the HTTP port", onMonitor, onHTTP)
	}
}

func TestServiceRestartsAndIsRemoved(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, 3)
	units := startUnits(t, c)
	for _, u := range units {
		u.stop()
		u.await("STOPPING=1")
		u.start()
		if got := u.await("READY=1\n.*"); got != "READY=1\nSTATUS=ready" {
			t.Errorf("%s completed its restart with %q", u.id, got)
		}
	}
	gone := units[2]
	remove := func() {
		t.Helper()
		c[:2].awaitReady(t, time.Minute)
		eventually(t, time.Minute, "n3 is removed", func() bool {
			_, code := c[:2].command("cluster", "remove", gone.id)
			return code == 0
		})
	}
	remove()
	gone.checkExcluded("was removed")
	c[:2].must(t, "cluster", "transfer") // the next leader knows nothing of the removal
	gone.start()
	gone.await("READY=1")
	gone.checkExcluded("was removed")

	gone.dir = filepath.Join(t.TempDir(), "empty")
	gone.start()
	gone.await("STATUS=ready")
	gone.stop()
	remove()
	gone.start()
	gone.checkExcluded("was removed")

	units[1].stop()
	last := units[0]
	last.stop()
	last.await("STOPPING=1")
	last.start()
	last.await("STATUS=not ready: no leader is known")
	last.await("WATCHDOG=1")
	last.checkUnready("no leader is known")
}

func TestServiceIsFenced(t *testing.T) {
	t.Parallel()
	c := newCluster(t, 3, 3)
	lost := startUnits(t, c)[0]
	for _, p := range c {
		p.kill()
	}
	lost.dir, lost.args = filepath.Join(t.TempDir(), "empty"), nil
	lost.start()
	lost.await("READY=1\nSTATUS=ready")
	c[1].start()
	c[2].start()
	lost.checkExcluded("second cluster")
	lost.start()
	lost.checkExcluded("second cluster")
}

func TestServiceReloads(t *testing.T) {
	t.Parallel()
	s, file := newSecret(t), filepath.Join(t.TempDir(), "rollcall.yaml")
	u := newUnit(t, newProcess(t, "n1", "--config", file, "--secret-file", s.path))
	cluster{u.process}.useSecret(t, s)
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	reload := func(text string) {
		t.Helper()
		write(text)
		u.signal(syscall.SIGHUP)
		u.await(`RELOADING=1\nMONOTONIC_USEC=\d+\n`)
		u.await("READY=1")
	}
	isLimited := func() bool {
		for range 20 {
			if get(u.endpoint(), "/v1/alive", nil).status == http.StatusTooManyRequests {
				return true
			}
		}
		return false
	}
	write("log-level: error")
	u.start()
	u.await("READY=1")
	reload("log-level: debug\ntoken-rate: 0.1")
	u.awaitLog(`changed="log-level: error -> debug, token-rate: 0 -> 0.1"`)
	if !isLimited() {
		t.Error("the new rate is not enforced")
	}
	if conn, err := net.Dial("tcp", u.goss); err == nil { // as the port check of a load balancer
		conn.Close()
	}
	u.awaitLog("level=DEBUG .*part=gossip")

	reload("token-rate: many")
	u.awaitLog("was not reloaded.*rollcall.yaml:1")
	if !isLimited() || !strings.Contains(download(t, u.monitor+"/metrics"), "\nrollcall_config_reload_success 0\n") {
		t.Error("a bad file lifted the rate, or the metric does not show it")
	}
	reload("")
	if isLimited() {
		t.Error("a deleted rate is still enforced")
	}
	u.stop()
}
