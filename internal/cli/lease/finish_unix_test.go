//go:build unix

package lease

import (
	"os"
	"syscall"
	"testing"
	"testing/synctest"
	"time"
)

func TestASignalJustAfterTheExitIsAStop(t *testing.T) {
	for after, want := range map[time.Duration]bool{0: true, stopSignalDelay / 2: true, 2 * stopSignalDelay: false} {
		synctest.Test(t, func(t *testing.T) {
			w := finishWatch{signals: make(chan os.Signal, 1)}
			defer time.AfterFunc(after, func() { w.signals <- syscall.SIGTERM }).Stop()

			if got := w.sawSignal(); got != want {
				t.Errorf("a signal after %v: got %t, want %t", after, got, want)
			}
		})
	}
}
