package lifecycle

import (
	"io/fs"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/gossip"
)

// Package node tests ordinary starts and stops, and ordinary trouble, on whole nodes.

func isExplained(t *Tracker, message string, attrs ...any) bool {
	r := slog.NewRecord(time.Now(), slog.LevelWarn, message, 0)
	r.Add(attrs...)
	return t.Explain(r) != ""
}

func TestACrashLoopAndAFollowerThatNeverCatchesUpAreReportedAfterAMinute(t *testing.T) {
	for _, message := range []string{"failed to heartbeat to", "appendEntries rejected, sending older logs"} {
		synctest.Test(t, func(t *testing.T) {
			tracker := New()
			tracker.Attach(Cluster{Members: func() []gossip.Member {
				m := gossip.Member{Status: gossip.StatusAlive, Since: time.Now(), Started: time.Now().UnixMilli()}
				m.Node = "n2"
				return []gossip.Member{m}
			}})

			for seconds := 0; seconds < 300; seconds += 4 {
				if got, want := isExplained(tracker, message, "peer", "n2"), seconds < 60; got != want {
					t.Fatalf("%q after %d s: explained is %v", message, seconds, got)
				}
				time.Sleep(4 * time.Second)
			}

			time.Sleep(time.Minute)
			if !isExplained(tracker, message, "peer", "n2") {
				t.Errorf("%q is not explained after a quiet minute", message)
			}
		})
	}
}

func TestAnUnreadableLogIsNoCatchUp(t *testing.T) {
	for err, want := range map[error]bool{raft.ErrLogNotFound: true, fs.ErrPermission: false} {
		if got := isExplained(New(), "failed to get previous log", "previous-index", 7, "error", err); got != want {
			t.Errorf("%v: explained is %v", err, got)
		}
	}
}

func TestABrokenExchangeOfStateIsExplainedOnlyByAStop(t *testing.T) {
	for status, want := range map[string]bool{gossip.StatusLeft: true, gossip.StatusAlive: false} {
		tracker := New()
		tracker.Attach(Cluster{Members: func() []gossip.Member { return []gossip.Member{{Status: status, Since: time.Now()}} }})

		for _, message := range []string{"Failed to push local state: broken pipe", "Failed to read remote state: EOF"} {
			if got := isExplained(tracker, message); got != want {
				t.Errorf("%q with a peer that is %v: explained is %v", message, status, got)
			}
		}
	}
}
