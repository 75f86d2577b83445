package backup

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"runtime"
	"runtime/debug"
	"testing"
	"time"

	"github.com/rollcall/rollcall/raftstore"
)

func TestKeepsTheNewestBackups(t *testing.T) {
	inBubble(t, func(t *testing.T, n *fakeNode) {
		n.start()
		n.expectFiles(1)
		pass(4 * time.Hour)
		n.expectFiles(3, 4, 5)
		info, err := os.Stat(filepath.Join(n.dir, "rollcall-c1-n1-000005-20000101T040000Z.backup"))
		check(t, err)
		if runtime.GOOS != "windows" && info.Mode() != 0o600 {
			t.Errorf("the mode is %v", info.Mode())
		}
		for name, want := range map[string]int64{
			MetricLastSuccess: time.Now().Unix(), MetricInterval: 3600, MetricFailing: 0, "rollcall_backup_bytes": info.Size(), "ok": 5, "failed": 0,
		} {
			n.expectMetric(name, float64(want))
		}
		n.expectLog("test_load=true")
	})
}

func TestRestartsNeitherAddNorPostponeBackups(t *testing.T) {
	inBubble(t, func(_ *testing.T, n *fakeNode) {
		began := time.Now()
		for range 18 {
			n.start()
			pass(7 * time.Minute)
		}
		n.start()
		n.expectFiles(1, 2, 3)
		n.expectMetric(MetricLastSuccess, float64(began.Add(2*time.Hour).Unix()))
	})
}

func TestWrongClockNeitherStopsBackupsNorChangesTheirOrder(t *testing.T) {
	for _, wrong := range []time.Duration{1000 * time.Hour, -1000 * time.Hour} {
		inBubble(t, func(_ *testing.T, n *fakeNode) {
			n.start()
			n.setFaults(faults{clock: wrong})
			pass(2 * time.Hour)
			n.expectFiles(1, 2, 3)
			n.setFaults(faults{})
			n.start()
			n.start()
			n.expectFiles(2, 3, 4)
			pass(time.Hour)
			n.expectFiles(3, 4, 5)
		})
	}
}

func TestDeletesOnlyItsOwnBackups(t *testing.T) {
	inBubble(t, func(t *testing.T, n *fakeNode) {
		var others []*fakeNode
		for _, names := range [][2]string{{"lost", "n1"}, {"c1", "n2"}, {"c1", "n1-000001"}} {
			o := &fakeNode{t: t, state: n.state, dir: n.dir, cluster: names[0], id: names[1]}
			o.start()
			o.stop()
			others = append(others, o)
		}
		lost, err := os.ReadFile(others[0].series().path(1, time.Now()))
		check(t, err)
		foreign := map[string][]byte{
			filepath.Join(n.dir, "notes.txt"):                                             nil,
			n.series().path(1, time.Now()):                                                []byte("no backup"),
			n.series().path(2, time.Now()):                                                lost,
			n.series().path(3, time.Now()) + ".gpg":                                       nil,
			filepath.Join(n.dir, ".rollcall-c2-n1-000001-20000101T000000Z.backup.1.part"): nil,
		}
		for path, content := range foreign {
			writeFile(t, path, content)
		}
		n.start()
		pass(5 * time.Hour)
		n.expectFiles(6, 7, 8)
		for _, o := range others {
			o.expectFiles(1)
		}
		if entries, _ := os.ReadDir(n.dir); len(entries) != 3+len(others)+len(foreign) {
			t.Errorf("the directory has %v", entries)
		}
	})
}

func TestFailedAttemptKeepsOldBackupsAndIsRetried(t *testing.T) {
	for logged, f := range map[string]faults{
		"no quorum":             {copyError: errors.New("no quorum")},
		"not a complete backup": {damage: true},
		"1.0 GiB must stay":     {used: 99},
		"at most 16 GiB":        {extra: raftstore.MaxBackup},
	} {
		inBubble(t, func(_ *testing.T, n *fakeNode) {
			n.start()
			pass(2 * time.Hour)
			good := time.Now()
			n.setFaults(f)
			pass(90 * time.Minute)
			n.expectFiles(1, 2, 3)
			n.expectLog(logged)
			n.expectMetric(MetricFailing, 1)
			n.expectMetric(MetricLastSuccess, float64(good.Unix()))
			n.setFaults(faults{})
			pass(retries.Max)
			n.expectFiles(2, 3, 4)
			n.expectMetric(MetricFailing, 0)
		})
	}
}

func TestBackupLeavesTheSpaceThatTheNodeNeeds(t *testing.T) {
	type space struct{ free, size uint64 } // in MiB; the backup has 100
	for _, c := range []struct {
		name         string
		backup, data space
		fits         bool
	}{
		{"one large disk with 7 % free", space{280_000, 4_000_000}, space{280_000, 4_000_000}, true},
		{"one large disk with 1 % free", space{40_000, 4_000_000}, space{40_000, 4_000_000}, true},
		{"one large disk, nearly full", space{1200, 4_000_000}, space{1200, 4_000_000}, false},
		{"one small disk", space{300, 2000}, space{300, 2000}, true},
		{"one small disk, fuller", space{299, 2000}, space{299, 2000}, false},
		{"its own disk with 2 % free", space{2000, 100_000}, space{50_000, 100_000}, true},
		{"its own disk, nearly full", space{1100, 100_000}, space{50_000, 100_000}, false},
		{"its own disk, and a nearly full data disk", space{2000, 100_000}, space{60, 1000}, true},
	} {
		s := NewScheduler(Config{Dir: "backup", DataDir: "data", Space: func(dir string) (free, size uint64, err error) {
			d := map[string]space{"backup": c.backup, "data": c.data}[dir]
			return d.free << 20, d.size << 20, nil
		}})
		if err := s.checkSpace(100 << 20); (err == nil) != c.fits {
			t.Errorf("%s: got %v", c.name, err)
		}
	}
}

func TestLoweringKeepFreesAFullDisk(t *testing.T) {
	inBubble(t, func(t *testing.T, n *fakeNode) {
		n.start()
		first, err := os.ReadFile(n.series().path(1, time.Now()))
		check(t, err)
		for number := uint64(2); number <= 5; number++ { // as if backup-keep had been 5
			writeFile(t, n.series().path(number, time.Now()), first)
		}
		n.setFaults(faults{damage: true})
		pass(2 * time.Hour)
		n.expectFiles(1, 2, 3, 4, 5)
		n.setFaults(faults{used: 99})
		pass(time.Hour)
		n.expectFiles(3, 4, 5)
	})
}

func TestTruncatedBackupDoesNotCount(t *testing.T) {
	inBubble(t, func(t *testing.T, n *fakeNode) {
		n.start()
		check(t, os.Truncate(n.series().path(1, time.Now()), 1000))
		n.start()
		n.expectFiles(2)
	})
}

func TestCrashDuringABackupDoesNotRepeat(t *testing.T) {
	inBubble(t, func(t *testing.T, n *fakeNode) {
		writeFile(t, filepath.Join(n.dir, ".rollcall-c1-n1-000001-20000101T000000Z.backup.123.part"), nil)
		n.start()
		n.expectFiles()
		pass(crashPause)
		n.expectFiles(1)
		n.expectLog("test_load=false")
		n.setFaults(faults{damage: true})
		pass(time.Hour)
		n.expectFiles(1)
	})
}

func TestVerificationStaysWithinTheMemoryLimit(t *testing.T) {
	inBubble(t, func(_ *testing.T, n *fakeNode) {
		ballast := make([]byte, 32<<20)
		runtime.GC()
		defer debug.SetMemoryLimit(debug.SetMemoryLimit(64 << 20))
		n.start()
		n.expectFiles(1)
		n.expectLog("test_load=false")
		runtime.KeepAlive(ballast)
	})
}

func TestUnusableDirectoryIsReportedAtTheStart(t *testing.T) {
	inBubble(t, func(t *testing.T, n *fakeNode) {
		n.cluster = "" // the node waits for its peers
		writeFile(t, n.dir, nil)
		n.start()
		n.expectLog("backup-dir must be a directory")
		n.expectMetric("failed", 1)
		n.expectMetric(MetricLastSuccess, 0)

		data := filepath.Join(filepath.Dir(n.dir), "data")
		check(t, errors.Join(os.Remove(n.dir), os.Mkdir(data, 0o700), os.Symlink(data, n.dir)))
		n.start()
		n.expectLog("inside data-dir")
	})
}

func TestHangingDirectoryIsReportedAndDoesNotDelayTheStop(t *testing.T) {
	inBubble(t, func(_ *testing.T, n *fakeNode) {
		hang := make(chan struct{})
		n.setFaults(faults{hang: hang})
		n.start()
		pass(attemptTimeout)
		n.expectMetric(MetricFailing, 1)
		n.stop() // the bubble would report a deadlock
		close(hang)
		pass(time.Second)
		n.expectFiles()
	})
}

func TestNoDirectoryMeansNoMetrics(t *testing.T) {
	n := &fakeNode{t: t, scheduler: NewScheduler(Config{})}
	n.scheduler.Run(t.Context())
	if got := n.metrics(); len(got) > 0 {
		t.Error(got)
	}
}

func TestInterruptedVerificationDoesNotBlameTheBackup(t *testing.T) {
	inBubble(t, func(t *testing.T, n *fakeNode) {
		ctx, cancel := context.WithCancel(t.Context())
		_, err := save(ctx, n.dir, func(w io.Writer) error {
			defer cancel()
			b, _, _ := n.Copy(ctx)
			_, err := io.Copy(w, b)
			return err
		}, raftstore.CheckBackup)
		if err == nil || err.Error() != context.Canceled.Error() {
			t.Errorf("got %v", err)
		}
	})
}

// FuzzParseName checks that a name never belongs to two nodes.
func FuzzParseName(f *testing.F) {
	f.Add("n1", "n1-000001", uint32(7))
	f.Fuzz(func(t *testing.T, node, other string, number uint32) {
		if filepath.Base("x"+node) != "x"+node {
			return
		}
		name := series{cluster: "c1", node: node}.path(uint64(number), time.Unix(0, 0))
		got, ok := series{cluster: "c1", node: other}.parseName(name)
		if ok != (node == other) || ok && got != uint64(number) {
			t.Errorf("node %q reads %q as %d, %v", other, name, got, ok)
		}
	})
}
