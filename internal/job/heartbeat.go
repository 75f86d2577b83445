package job

import (
	"encoding/json"
	"fmt"
	"slices"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/words"
)

// The time of each run's last heartbeat is stored apart from the job's record. So a heartbeat writes a few bytes,
// and makes no event.

func (r *record) encodeHeartbeats() string {
	heard := map[string]int64{}
	for _, run := range r.Runs {
		if run.heardAt != 0 && r.watchesHeartbeats(run) {
			heard[run.ID] = run.heardAt
		}
	}
	if len(heard) == 0 {
		return ""
	}
	text, _ := json.Marshal(heard) // never fails
	return string(text)
}

// watchesHeartbeats reports whether it matters if a run still lives.
func (r *record) watchesHeartbeats(run *run) bool {
	holdsClaim := run.Result == wire.RunUnknown && run.ID == r.ClaimedBy
	return run.isRunning() || run.Result == wire.RunHung || holdsClaim
}

func (r *record) decodeHeartbeats(value string) {
	var heard map[string]int64
	if value != "" && json.Unmarshal([]byte(value), &heard) == nil {
		for _, run := range r.Runs {
			run.heardAt = heard[run.ID]
			delete(heard, run.ID) // an older run may have had the same id
		}
	}
}

// isHungBySilence reports whether a run is hung only because its heartbeats have stopped, so that it may still be at work.
func (j *Job) isHungBySilence(r *run) bool {
	return r.Result == wire.RunHung && r.StateBefore != "" && j.hangsAt(r) > j.now
}

// hasMissedHeartbeat reports whether a run in progress may have been killed. It allows for half an interval of delay.
func (j *Job) hasMissedHeartbeat(r *run) bool {
	silentMS := int64(j.now - r.StartedAt)
	if r.heardAt != 0 {
		silentMS = j.clusterMS - r.heardAt
	}
	return silentMS > wire.RunHeartbeatEvery.Milliseconds()*3/2
}

// hear notes that a run lives now.
func (j *Job) hear(r *run, mayFallSilent bool) {
	r.heardAt = max(1, j.clusterMS) // cluster time begins at 0
	r.MayFallSilent, r.SilentSince = mayFallSilent, 0
}

// beat notes that a run is in progress, and corrects a record that has given it up.
func (j *Job) beat(r *run, mayFallSilent bool) {
	wasFreed := r.Result == wire.RunStopped && r.Reason == freedReason
	if r.hasEnded() && !wasFreed {
		return
	}
	j.hear(r, mayFallSilent)

	wasCleared := r.isStuck() && r.Standing == cleared
	switch {
	case j.isHungBySilence(r):
		for _, later := range j.Runs[:slices.Index(j.Runs, r)] {
			if later.Result == wire.RunMissed { // no run was due, since this one was in progress
				later.Standing = cleared
			}
		}
		j.revive(r)
	case wasFreed, r.Result == wire.RunUnknown, wasCleared && !j.inTrouble() && !j.IsPaused():
		j.revive(r)
	case wasCleared && j.inTrouble():
		j.count(r)
	case r.Overtaken:
		r.Overtaken = false
		if r.Standing == reported && r.Outlived < j.declaration.Tolerate { // or else one stuck run would be tolerated for ever
			r.Outlived++
			j.raise(r)
		}
	}
}

// revive takes a run to be in progress again.
func (j *Job) revive(r *run) {
	r.Result, r.Reason, r.EndedAt, r.Revision = wire.RunRunning, "", 0, 0
	r.Standing, r.StateBefore, r.Overtaken = cleared, "", false
	j.settle()
	j.raiseIfOverdue(r)
}

// raiseIfOverdue reports a run that turns out to live past its deadline, before another success can overtake it.
func (j *Job) raiseIfOverdue(r *run) {
	if !j.IsPaused() && max(j.hangsAt(r), r.GraceEnd) <= j.now {
		j.markHung(r, j.now)
		j.raise(r)
	}
}

// giveUpSilent notes which runs are no longer known to live. Each is hung, unless it may fall silent.
func (j *Job) giveUpSilent(hasExpired func(heardAt int64) bool) {
	for _, r := range slices.Backward(j.Runs) {
		if r.heardAt == 0 || !hasExpired(r.heardAt) {
			continue
		}
		silentMS := j.clusterMS - r.heardAt
		r.heardAt = 0

		switch {
		case r.Overtaken:
			j.clearOvertaken(r)
		case r.isRunning() && !r.MayFallSilent:
			j.markSilent(r, silentMS)
		default:
			r.SilentSince = j.now - wire.Time(silentMS)
		}
	}
}

// clearOvertaken clears a stuck run that is gone, and was not heard from after a later success.
func (j *Job) clearOvertaken(r *run) {
	r.Standing, r.Overtaken = cleared, false
	j.settle()
}

// markSilent records a run whose heartbeats have stopped as hung.
func (j *Job) markSilent(r *run, silentMS int64) {
	r.Result, r.EndedAt, r.StateBefore = wire.RunHung, j.now, j.State
	r.Reason = fmt.Sprintf("started at %s%s, and has sent no heartbeat for %s", j.format(r.StartedAt), r.onHost(), words.Milliseconds(silentMS))
	if j.Due <= j.now {
		j.Due = j.dueAfter(j.now)
	}

	if !j.IsPaused() && !j.awaitRetry(r) {
		j.raise(r)
	}
}
