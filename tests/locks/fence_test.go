//go:build e2e && linux

package locks_test

import (
	"bufio"
	"cmp"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"
)

// How long a holder writes: usually, and if the test keeps it for a fault.
const (
	turnLength = 25 * time.Millisecond
	forever    = time.Hour
)

// turn is what the processes of one contender did under one epoch. Its times are those of now.
type turn struct {
	holder      string
	epoch       uint64
	pids        []int         // of its writers
	first, last time.Duration // attempted writes, accepted or not, without those after a freeze
	length      time.Duration // after which the holder is told that its turn is over

	frozen                    time.Duration // when the test froze the holder, or 0
	lateRefused, lateAccepted int           // writes after the freeze
}

// fence owns the fenced file. It appends a write unless it has seen a higher epoch, and records
// every attempt. Writers reach it through a Unix socket, so a paused writer blocks nobody, and a
// writer that is cut off from the cluster can still do harm.
type fence struct {
	socket string
	began  time.Duration

	mu      sync.Mutex // guards what follows, and the fields of the turns
	file    *os.File
	highest uint64
	turns   []*turn
	wanted  kind  // the next turn of this kind is kept
	caught  *turn // that turn
}

func startFence(t *testing.T, dir string) *fence {
	t.Helper()
	f := &fence{socket: filepath.Join(dir, "fence"), began: now()}
	var err error
	if f.file, err = os.Create(filepath.Join(dir, "journal")); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { f.file.Close() })
	listener, err := net.Listen("unix", f.socket)
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	serving.Go(func() {
		for conn, err := listener.Accept(); err == nil; conn, err = listener.Accept() {
			serving.Go(func() { f.serve(t, conn) })
		}
	})
	t.Cleanup(func() {
		listener.Close()
		serving.Wait()
	})
	return f
}

// serve responds to each write with whether the turn is over, until the writer exits.
func (f *fence) serve(t *testing.T, conn net.Conn) {
	defer conn.Close()
	for lines := bufio.NewScanner(conn); lines.Scan(); {
		var w write
		if _, err := fmt.Sscan(lines.Text(), &w.holder, &w.pid, &w.epoch, &w.at); err != nil {
			t.Errorf("the write %q: %v", lines.Text(), err)
			return
		}
		over, err := f.append(w)
		if err != nil {
			t.Error(err)
		}
		fmt.Fprintln(conn, over)
	}
}

// write is one attempt to append. The writer was running at that time.
type write struct {
	holder string
	pid    int
	epoch  uint64
	at     time.Duration
}

func (f *fence) append(w write) (over bool, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	accepted := w.epoch >= f.highest
	if accepted {
		f.highest = w.epoch
		_, err = fmt.Fprintln(f.file, w.epoch, w.holder)
	}
	u := f.turnOf(w)
	if !slices.Contains(u.pids, w.pid) {
		u.pids = append(u.pids, w.pid)
	}
	switch {
	case u.frozen == 0 || w.at < u.frozen:
		u.first, u.last = min(u.first, w.at), max(u.last, w.at)
	case accepted:
		u.lateAccepted++
	default:
		u.lateRefused++
	}
	return w.at-u.first > u.length, err
}

func (f *fence) turnOf(w write) *turn {
	for _, u := range slices.Backward(f.turns) {
		if u.holder == w.holder && u.epoch == w.epoch {
			return u
		}
	}
	u := &turn{holder: w.holder, epoch: w.epoch, first: w.at, length: turnLength}
	if f.wanted != "" && strings.HasPrefix(w.holder, string(f.wanted)) {
		f.wanted, f.caught, u.length = "", u, forever
	}
	f.turns = append(f.turns, u)
	return u
}

// locked calls fn, which may use the fields of the fence and of its turns.
func (f *fence) locked(fn func()) {
	f.mu.Lock()
	defer f.mu.Unlock()
	fn()
}

// clock formats a time of now as the seconds since the fence started.
func (f *fence) clock(at time.Duration) string {
	return fmt.Sprintf("%.3f s", (at - f.began).Seconds())
}

// violations checks the turns and the file.
func (f *fence) violations() (found []string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	report := func(format string, args ...any) { found = append(found, fmt.Sprintf(format, args...)) }
	turns := slices.SortedFunc(slices.Values(f.turns), func(a, b *turn) int { return cmp.Compare(a.first, b.first) })
	for i, u := range turns {
		if u.lateAccepted > 0 {
			report("%s woke up with epoch %d, and %d of its writes were accepted", u.holder, u.epoch, u.lateAccepted)
		}
		if i+1 == len(turns) {
			break
		}
		next := turns[i+1]
		if next.first <= u.last {
			report("overlap: %s (epoch %d) wrote until %s, and %s (epoch %d) from %s",
				u.holder, u.epoch, f.clock(u.last), next.holder, next.epoch, f.clock(next.first))
		}
		if next.epoch <= u.epoch {
			report("%s began at %s with epoch %d, after %s with epoch %d", next.holder, f.clock(next.first), next.epoch, u.holder, u.epoch)
		}
	}
	if err := checkFile(f.file.Name()); err != nil {
		report("the fenced file: %v", err)
	}
	return found
}

// checkFile checks that the epochs in the file only grow, and that each has one holder.
func checkFile(path string) error {
	text, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	var previous write
	for line := range strings.Lines(string(text)) {
		var w write
		if _, err := fmt.Sscan(line, &w.epoch, &w.holder); err != nil {
			return fmt.Errorf("line %q: %w", line, err)
		}
		if w != previous && w.epoch <= previous.epoch {
			return fmt.Errorf("epoch %d of %s follows epoch %d of %s", w.epoch, w.holder, previous.epoch, previous.holder)
		}
		previous = w
	}
	return nil
}
