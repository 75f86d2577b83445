package lease

import (
	"crypto/rand"
	"errors"
	"os"
	"strconv"
	"strings"
	"syscall"

	"github.com/rollcall/rollcall/api/wire"
)

// newRunID returns a random id that ends with this process's id, for isOrphaned.
func newRunID() string { return rand.Text() + "-p" + strconv.Itoa(os.Getpid()) }

// isOrphaned reports whether the process that started a run on this machine is gone. Only that tells a
// prompt retry of a killed run from the loser of a race.
func isOrphaned(runID string) bool {
	_, number, _ := strings.Cut(runID, "-p")
	pid, err := strconv.Atoi(number)
	if err != nil || pid <= 0 {
		return false
	}
	if pid == os.Getpid() { // a restarted container reuses its process ids
		return true
	}

	process, err := os.FindProcess(pid)
	if err != nil {
		return true
	}
	defer process.Release() //nolint:errcheck // nothing is left to do
	return errors.Is(process.Signal(syscall.Signal(0)), os.ErrProcessDone)
}

// whySkipped returns the end of the sentence that explains a refused claim. If the other run has succeeded
// or has only won the race, all is well, so the sentence is a hint.
func whySkipped(p *wire.Problem, hints bool) string {
	switch {
	case p.Result == wire.RunFailed:
		return ", and has failed; it is not run again without --retry-failed"
	case p.Result == wire.RunStopped:
		return ", and was stopped; it is not run again without --retry-failed"
	case p.Result == wire.RunHung, p.Result == wire.RunUnknown, p.Result == wire.RunRunning && (p.Retry || isOrphaned(p.RunID)):
		return ", and has reported no result; it is not run again, since it may still be at work"
	case !hints:
		return ""
	case p.Retry:
		return ", and has succeeded; leave out --once to run it again"
	}
	return "; leave out --once to run it anyway"
}
