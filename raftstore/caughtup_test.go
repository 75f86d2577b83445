package raftstore

import (
	"errors"
	"os"
	"testing"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/registry"
)

func TestHadCaughtUpComparesTheStateWithTheNoteOrTheVote(t *testing.T) {
	for name, c := range map[string]struct {
		applied, note uint64
		suffrage      raft.ServerSuffrage
		want          bool
	}{
		"state at the note":              {applied: 2, note: 2, want: true},
		"a grant before the note":        {applied: 1, note: 2},
		"only a renewal before the note": {applied: 3, note: 4, want: true},
		"note beyond the log":            {applied: 6, note: 7},
		"empty state":                    {},
		"a grant before the vote":        {applied: 2},
		"only a renewal before the vote": {applied: 3, want: true},
		"state after the vote":           {applied: 6, want: true},
		"no note and no vote":            {applied: 6, suffrage: raft.Nonvoter},
	} {
		t.Run(name, func(t *testing.T) {
			withFollower(t, func(t *testing.T, f *scriptedFollower) {
				logs := grantEntries(1, 6, 2)
				logs[3].Data = entry(renew(1, 1))
				logs[4].Type, logs[4].Data = raft.LogConfiguration, f.configuration(c.suffrage)
				f.append(0, c.applied, logs)
				if c.note > 0 {
					must(t, f.cfg.Dir.SetCaughtUp(c.note))
				}
				f.restart()
				if got, noted, err := f.HadCaughtUp(); got != c.want || noted != (c.note > 0) || err != nil {
					t.Errorf("caught up %v, noted %v, %v", got, noted, err)
				}
			})
		})
	}
}

func TestCaughtUpSurvivesACrashRightAfterTheNote(t *testing.T) {
	for name, last := range map[string]registry.Command{
		"renewal": renew(1, 1), "grant": grant("new"), "no effect": &registry.Evict{NS: "default", ID: "unknown"},
	} {
		t.Run(name, func(t *testing.T) {
			withFollower(t, func(t *testing.T, f *scriptedFollower) {
				f.install(10)
				f.append(2, 11, []*raft.Log{{Index: 11, Term: 2, Data: entry(last)}})
				must(t, f.NoteCaughtUp())
				crashed := t.TempDir()
				must(t, os.CopyFS(crashed, os.DirFS(f.path)))
				f.path = crashed
				f.restart()
				if got, _, err := f.HadCaughtUp(); !got || err != nil {
					t.Errorf("caught up %v, %v", got, err)
				}
			})
		})
	}
}

func TestNoteAfterCloseIsNoDiskFailure(t *testing.T) {
	withFollower(t, func(t *testing.T, f *scriptedFollower) {
		f.install(10)
		must(t, f.Close())

		if err := f.NoteCaughtUp(); !errors.Is(err, ErrClosed) {
			t.Errorf("got %v, want %v", err, ErrClosed)
		}
	})
}
