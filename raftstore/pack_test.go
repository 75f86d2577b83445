package raftstore

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"

	"github.com/rollcall/rollcall/raftstore/internal/snapshots"
	"github.com/rollcall/rollcall/registry"
)

// sendBody is send with a body that repeats a text up to a size.
func sendBody(n int, text string, size int) *registry.Send {
	c := send(n)
	c.Body.Data = bytes.Repeat([]byte(text), size/len(text))
	return c
}

func TestCopiesHaveNoAcknowledgedBodies(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		path := t.TempDir()
		s := openSingle(t, path)
		const messages = 200
		for n := range messages { // small ones share their pages with pending ones
			propose(t, s, sendBody(2*n, "secret", []int{60, 30_000}[n%2]), send(2*n+1))
		}
		must(t, s.machine.flush())
		for n := range messages {
			propose(t, s, ack(2*n))
		}
		backup, _ := backupOf(t, s)
		must(t, s.Snapshot())
		names, err := filepath.Glob(filepath.Join(path, snapshots.DirName, "*", "state.bin"))
		must(t, err)
		snapshot, err := os.ReadFile(names[0])
		must(t, err)
		for name, stream := range map[string][]byte{"backup": backup, "snapshot": snapshot} {
			if secret := bytes.Contains(stream, []byte("secret")); secret || len(stream) > 50_000+8*os.Getpagesize() {
				t.Errorf("the %s has %d bytes; with acknowledged bodies: %v", name, len(stream), secret)
			}
			m := newMachine(t)
			must(t, m.restoreSnapshot(bytes.NewReader(stream), 0))
			for n := range messages {
				m.hasBody(t, 2*n+1, true)
			}
		}
	})
}
