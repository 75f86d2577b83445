//go:build linux

package lab

import (
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// theLab is shared by all tests of this package, because the names of its network exist
// only once.
var theLab *Lab

// openLab returns three hosts with a listener on each.
func openLab(t *testing.T) (a, b, c *Host) {
	t.Helper()
	if labDir == "" {
		testenv.Missing(t, "root")
	}
	if theLab == nil {
		l, err := Open(3, labDir)
		if errors.Is(err, ErrMissing) {
			testenv.Missing(t, "%v", err)
		}
		if err != nil {
			t.Fatal(err)
		}
		theLab = l
	}
	for _, h := range theLab.Hosts {
		h.Kill()
		startListener(t, h)
	}
	return theLab.Hosts[0], theLab.Hosts[1], theLab.Hosts[2]
}

// startListener runs this binary on a host and waits until it listens.
func startListener(t *testing.T, h *Host) {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	if err := h.Start(exec.Command("/usr/bin/env", listenerVariable+"="+h.Addr+":9000", self)); err != nil {
		t.Fatal(err)
	}
	testenv.Retry(t, time.Minute, func() error {
		_, err := callResult(h.Addr, "hello")
		return err
	})
}

// reaches says whether the process of one host can reach that of another.
func reaches(t *testing.T, from, to *Host) bool {
	t.Helper()
	answer, err := callResult(from.Addr, "dial "+to.Addr)
	if err != nil {
		t.Errorf("the caller does not reach %s: %v", from.Name, err)
	}
	return !strings.HasPrefix(answer, "error")
}

// waitUntilReachable waits until the process of one host can reach that of another
// again.
func waitUntilReachable(t *testing.T, from, to *Host) {
	t.Helper()
	testenv.Retry(t, time.Minute, func() error {
		if answer, err := callResult(from.Addr, "dial "+to.Addr); err != nil || strings.HasPrefix(answer, "error") {
			return fmt.Errorf("%s does not reach %s again: %q, %v", from.Name, to.Name, answer, err)
		}
		return nil
	})
}

func undoFault(t *testing.T, undo Undo) {
	t.Helper()
	if err := undo(); err != nil {
		t.Fatal(err)
	}
}

func TestConnectionsAreCut(t *testing.T) {
	a, b, c := openLab(t)
	for _, cut := range []struct {
		name        string
		inject      func() (Undo, error)
		ab, ba, acs bool // who reaches whom during the fault: a to b, b to a, and a and c in both directions
	}{
		{"deaf to one", func() (Undo, error) { return a.DropFrom(b.Addr) }, false, false, true},
		{"mute to one", func() (Undo, error) { return a.DropTo(b.Addr) }, false, false, true},
		{"deaf to all", func() (Undo, error) { return a.DropFrom(Peers) }, false, false, false},
		{"everything lost", func() (Undo, error) { return a.LosePackets(Peers, 1) }, false, false, false},
		{"resets", func() (Undo, error) { return a.RejectFrom(Peers) }, false, false, false},
	} {
		t.Run(cut.name, func(t *testing.T) {
			undo, err := cut.inject()
			if err != nil {
				t.Fatal(err)
			}
			var ab, ba, acs bool
			var asking sync.WaitGroup
			asking.Go(func() { ab = reaches(t, a, b) })
			asking.Go(func() { ba = reaches(t, b, a) })
			asking.Go(func() { acs = reaches(t, a, c) })
			asking.Wait()
			if ab != cut.ab || ba != cut.ba || acs != cut.acs {
				t.Errorf("reaches: %v %v %v, want %v %v %v", ab, ba, acs, cut.ab, cut.ba, cut.acs)
			}
			undoFault(t, undo)
			waitUntilReachable(t, a, b)
			waitUntilReachable(t, b, a)
			waitUntilReachable(t, a, c)
		})
	}
}

func TestResetArrivesAtOnce(t *testing.T) {
	a, b, _ := openLab(t)
	undo, err := a.RejectFrom(Peers)
	if err != nil {
		t.Fatal(err)
	}
	defer undoFault(t, undo)
	answer, err := callResult(b.Addr, "dial "+a.Addr)
	if err != nil || !strings.Contains(answer, "refused") {
		t.Errorf("%q, %v", answer, err)
	}
}

func TestFaultsCanOverlap(t *testing.T) {
	a, b, _ := openLab(t)
	first, err := a.DropFrom(b.Addr)
	if err != nil {
		t.Fatal(err)
	}
	second, err := a.DropFrom(Peers)
	if err != nil {
		t.Fatal(err)
	}
	undoFault(t, second)
	if reaches(t, a, b) {
		t.Error("the first cut went with the second")
	}
	undoFault(t, first)
	waitUntilReachable(t, a, b)
}

func TestPacketsAreDelayed(t *testing.T) {
	testenv.Timing(t)
	a, b, c := openLab(t)
	by := Delay{Base: 100 * time.Millisecond, Jitter: 20 * time.Millisecond, Twice: 0.5}
	there, err := a.DelayPackets(by, theLab.Hosts...)
	if err != nil {
		t.Fatal(err)
	}
	back, err := b.DelayPackets(by, theLab.Hosts...)
	if err != nil {
		t.Fatal(err)
	}
	// Two packets for the connection and two for the data cross the relay.
	testenv.BestOfThree(t, func() error {
		took := roundTrip(t, a, b)
		if took < 4*80*time.Millisecond {
			t.Errorf("took %v", took)
		}
		if took > 2*time.Second {
			return fmt.Errorf("took %v, want at most 2s", took)
		}
		return nil
	})
	if took := roundTrip(t, c, a); took < 2*80*time.Millisecond {
		t.Errorf("one way: took %v", took)
	}
	undoFault(t, UndoAll(there, back))
	for began := time.Now(); roundTrip(t, a, b) >= 4*80*time.Millisecond; {
		if time.Since(began) > time.Minute {
			t.Fatal("it is slow yet")
		}
	}
}

func roundTrip(t *testing.T, from, to *Host) time.Duration {
	t.Helper()
	answer, err := callResult(from.Addr, "time "+to.Addr)
	if err != nil {
		t.Fatal(err)
	}
	took, err := time.ParseDuration(answer)
	if err != nil {
		t.Fatal(answer)
	}
	return took
}

func TestUnpluggedHostIsUnreachable(t *testing.T) {
	a, b, _ := openLab(t)
	undo, err := b.Unplug()
	if err != nil {
		t.Fatal(err)
	}
	if reaches(t, a, b) {
		t.Error("reaches a host without a link")
	}
	undoFault(t, undo)
	waitUntilReachable(t, a, b)
}

func TestPauseAndEnd(t *testing.T) {
	a, b, _ := openLab(t)
	a.Pause()
	if reaches(t, b, a) {
		t.Error("a stopped process answers")
	}
	a.Resume()
	waitUntilReachable(t, b, a)
	if a.ExitError() != nil {
		t.Error("it is said to have ended")
	}
	_, _ = callResult(a.Addr, "end")
	for began := time.Now(); a.ExitError() == nil; {
		if time.Since(began) > time.Minute {
			t.Fatal("nobody noticed its end")
		}
	}
	if code := a.Stop(time.Second); code != 7 {
		t.Errorf("exit code %d, want 7", code)
	}
	if code := b.Stop(time.Minute); code != -1 || b.PID() != 0 {
		t.Errorf("SIGTERM: exit code %d, want -1", code)
	}
}

func TestFreezeStopsChildrenToo(t *testing.T) {
	a, b, _ := openLab(t)
	if a.Kill(); len(a.PIDs()) != 0 {
		t.Fatalf("an empty host has the processes %v", a.PIDs())
	}
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	cmd := exec.Command("sh", "-c", `"$0" & wait`, self)
	cmd.Env = append(os.Environ(), listenerVariable+"="+a.Addr+":9000")
	if err := a.Start(cmd); err != nil {
		t.Fatal(err)
	}
	defer func() {
		_, _ = callResult(a.Addr, "end")
		<-a.Done()
	}()
	waitUntilReachable(t, b, a)
	if pids := a.PIDs(); len(pids) != 2 || pids[0] != a.PID() {
		t.Errorf("the host has the processes %v, want %d and its child", pids, a.PID())
	}
	thaw := a.Freeze()
	if _, err := callResultWithin(a.Addr, "hello", 300*time.Millisecond); err == nil {
		t.Error("the child of a frozen process responds")
	}
	undoFault(t, thaw)
	waitUntilReachable(t, b, a)
}

func TestProcessorIsLimited(t *testing.T) {
	a, _, _ := openLab(t)
	undo, err := a.LimitProcessor(0.05)
	if errors.Is(err, ErrMissing) {
		testenv.Missing(t, "%v", err)
	}
	if err != nil {
		t.Fatal(err)
	}
	if percent := work(t, a); percent > 15 {
		t.Errorf("used %d %% of a CPU with a limit of 5 %%", percent)
	}

	// A busy machine gives the host little time even without a limit, so only the setting shows its end.
	undoFault(t, undo)
	quota, err := os.ReadFile(filepath.Join(a.cpuGroup.dir, a.cpuGroup.quotaFile))
	if err != nil || !strings.HasPrefix(string(quota), a.cpuGroup.unlimited) {
		t.Errorf("afterwards the quota is %q, %v", quota, err)
	}
}

func work(t *testing.T, h *Host) (n int) {
	t.Helper()
	answer, err := callResult(h.Addr, "work")
	if err == nil {
		_, err = fmt.Sscan(answer, &n)
	}
	if err != nil {
		t.Fatal(err)
	}
	return n
}

func TestFilesAreLimited(t *testing.T) {
	a, _, _ := openLab(t)
	undo, err := a.LimitFiles(10)
	if err != nil {
		t.Fatal(err)
	}
	if answer, err := callResult(a.Addr, "open"); err != nil || !strings.Contains(answer, syscall.EMFILE.Error()) {
		t.Errorf("%q, %v", answer, err)
	}
	undoFault(t, undo)
	if answer, err := callResult(a.Addr, "open"); err != nil || answer != "open" {
		t.Errorf("afterwards: %q, %v", answer, err)
	}
}

func TestLeftoversAreRemoved(t *testing.T) {
	root := t.TempDir()
	const nobody = 1 << 30 // greater than the largest process id
	kept, gone := fmt.Sprint(leftoverPrefix, os.Getpid(), "-x"), fmt.Sprint(leftoverPrefix, nobody, "-x")
	for _, name := range []string{kept, gone, leftoverPrefix + "nonsense"} {
		if err := os.MkdirAll(filepath.Join(root, name, "n1"), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	removeLeftovers([]string{root})
	if _, err := os.Stat(filepath.Join(root, gone)); !errors.Is(err, os.ErrNotExist) {
		t.Errorf("what a dead run left is there: %v", err)
	}
	for _, name := range []string{kept, leftoverPrefix + "nonsense"} {
		if _, err := os.Stat(filepath.Join(root, name)); err != nil {
			t.Error(err)
		}
	}
}

func TestInvalidLabsAreRefused(t *testing.T) {
	for _, n := range []int{0, MaxHosts + 1} {
		if _, err := Open(n, t.TempDir()); err == nil {
			t.Errorf("%d hosts were made", n)
		}
	}
}
