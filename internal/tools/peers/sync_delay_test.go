package main

import (
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/localcluster"
)

// The test runs itself in a process of its own, because a seccomp filter cannot be removed.
func TestSyncsOfChildrenAreDelayed(t *testing.T) {
	const variable, delay = "PEERS_TEST_DELAY_SYNCS", 100 * time.Millisecond
	if os.Getenv(variable) == "" {
		t.Setenv(variable, "1")
		if out, err := exec.Command(os.Args[0], "-test.run", t.Name()).CombinedOutput(); err != nil {
			t.Errorf("%v\n%s", err, out)
		}
		return
	}
	stop, err := delaySyncs(delay)
	if err != nil {
		t.Fatal(err)
	}
	defer stop()
	for call, args := range map[string][]string{"fsync": {t.TempDir()}, "fdatasync": {"--data", t.TempDir()}} {
		began := time.Now()
		if err := exec.Command("sync", args...).Run(); err != nil || time.Since(began) < delay {
			t.Errorf("%s took %v (%v), want at least %v", call, time.Since(began), err, delay)
		}
	}
}

func TestWritesThatEscapeTheDelayAreNoticed(t *testing.T) {
	for flag, want := range map[int]error{0: nil, syscall.O_DSYNC: errEscapes, syscall.O_SYNC: errEscapes} {
		f, err := os.OpenFile(filepath.Join(t.TempDir(), "log"), os.O_CREATE|os.O_WRONLY|flag, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		defer f.Close()
		cmd, p := exec.Command("sleep", "600"), &localcluster.Process{LogFile: os.DevNull}
		cmd.Stdout = f
		if err := p.Start(cmd); err != nil {
			t.Fatal(err)
		}
		defer p.Kill()
		if err := checkNoSyncedFiles(&group{processes: []*localcluster.Process{p}}); !errors.Is(err, want) {
			t.Errorf("flag %#o: %v, want %v", flag, err, want)
		}
	}
}
