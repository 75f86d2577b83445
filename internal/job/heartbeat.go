package job

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/words"
)

// The time of each run's last heartbeat is stored apart from the job's record. So a heartbeat writes
// a few bytes, and makes no event.

func (r *record) encodeHeartbeats() string {
	heard := map[string]int64{}
	for _, run := range r.Runs {
		if run.isRunning() && run.heardAt != 0 {
			heard[run.ID] = run.heardAt
		}
	}
	if len(heard) == 0 {
		return ""
	}
	text, _ := json.Marshal(heard) // never fails
	return string(text)
}

func (r *record) decodeHeartbeats(value string) {
	var heard map[string]int64
	if value != "" && json.Unmarshal([]byte(value), &heard) == nil {
		for _, run := range r.Runs {
			run.heardAt = heard[run.ID]
		}
	}
}

// isSilent reports whether a run is hung only because its heartbeats have stopped, so that it may still be at work.
func (j *Job) isSilent(r *run) bool {
	return r.Result == wire.RunHung && r.StateBefore != "" && j.hangsAt(r) > j.now
}

// beat notes that a run is in progress, and corrects a record that has given it up.
func (j *Job) beat(r *run) {
	silent := j.isSilent(r)
	if silent && j.inTrouble() && r.StateBefore != wire.JobPaused && r == j.newest((*run).hasEndedOrHung) { // this also clears the runs that were missed during the silence
		if j.State, j.Misses = r.StateBefore, 0; !j.inTrouble() {
			j.ping = j.newPing()
		}
	}
	if silent || r.Result == wire.RunUnknown {
		r.Result, r.Reason, r.EndedAt, r.Revision, r.StateBefore = wire.RunRunning, "", 0, 0, ""
	}
	r.heardAt = j.clusterMS
}

// giveUpSilent records the runs whose heartbeats have stopped as hung.
func (j *Job) giveUpSilent(hasExpired func(heardAt int64) bool) {
	for _, r := range slices.Backward(j.Runs) {
		if !r.isRunning() || r.heardAt == 0 || !hasExpired(r.heardAt) {
			continue
		}
		r.StateBefore = j.State
		if other := j.newest(j.isSilent); other != nil && j.State == wire.JobHung { // both runs may be behind the same network cut
			r.StateBefore = other.StateBefore
		}
		if r.Result, r.EndedAt = wire.RunHung, j.now; j.Due <= j.now {
			j.Due = j.dueAfter(j.now)
		}
		r.Reason = fmt.Sprintf("started at %s%s, and has sent no heartbeat for %s", j.format(r.StartedAt), r.onHost(), words.Milliseconds(j.clusterMS-r.heardAt))
		if !j.IsPaused() && !j.awaitsRetry(r) {
			j.raise(r)
		}
	}
}
