package replication

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// recordingPipeline describes each request without entries, with the time at which it was sent.
type recordingPipeline struct {
	raft.AppendPipeline
	began   time.Time
	notices string
}

func (p *recordingPipeline) AppendEntries(r *raft.AppendEntriesRequest, _ *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	if len(r.Entries) == 0 {
		p.notices += fmt.Sprintf("%v: term %d, after %d/%d, commit %d; ", time.Since(p.began), r.Term, r.PrevLogEntry, r.PrevLogTerm, r.LeaderCommitIndex)
	}
	return nil, nil
}

// The leader of term 3 sends the entries 11 and 12. One thing happens in each millisecond.
func TestCommitsAreAnnouncedAtOnce(t *testing.T) {
	appended := position{}
	for name, tt := range map[string]struct {
		events  []position
		notices string
		took    time.Duration
	}{
		"one by one":             {[]position{{11, 3}, {12, 3}}, "1ms: term 3, after 12/3, commit 11; 2ms: term 3, after 12/3, commit 12; ", 2 * time.Millisecond},
		"no further than sent":   {[]position{{13, 3}}, "1ms: term 3, after 12/3, commit 12; ", time.Millisecond},
		"not for a later leader": {[]position{{12, 4}}, "", repeatAfter},
		"not before new entries": {[]position{appended, {12, 3}}, "", time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				log := new(syncedLog)
				log.last.Store(12)
				progress, to := new(Progress), &recordingPipeline{began: time.Now()}
				p := &quietPipeline{AppendPipeline: to, Config: Config{Log: log, Elector: votersOnly{}, Progress: progress}}
				for i, event := range tt.events {
					time.AfterFunc(time.Duration(i+1)*time.Millisecond, func() {
						if event == appended {
							log.last.Add(1)
							progress.Notify()
						} else {
							progress.NoteCommitted(event.index, event.term)
						}
					})
				}
				_, err := p.AppendEntries(&raft.AppendEntriesRequest{Term: 3, LeaderCommitIndex: 10, Entries: []*raft.Log{{Index: 11, Term: 3}, {Index: 12, Term: 3}}}, nil)
				if took := time.Since(to.began); err != nil || to.notices != tt.notices || took != tt.took {
					t.Errorf("%v after %v: %s", err, took, to.notices)
				}
			})
		})
	}
}
