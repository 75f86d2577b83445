package receivers

import (
	"errors"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/notify"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/internal/webhook"
)

const (
	// A receiver that has failed for pingGrace is a warning. It is critical after brokenAfter, or if it refuses a retry too.
	brokenAfter = 5 * time.Minute
	maxReason   = 450 // bytes; enough for a host, its reason and the cure
)

// refusalPauses put two retries before pingGrace, so a refusal that passes is no incident, and one that
// stays is reported no later. They add up to the minute that follows each further refusal.
var refusalPauses = []time.Duration{5 * time.Second, 20 * time.Second, 35 * time.Second}

func isRefused(err error) bool {
	refusal, ok := errors.AsType[*webhook.Refusal](err)
	return ok && refusal.Permanent()
}

// trouble is what is wrong with a receiver. It is stored, so that its incident outlasts a failover.
type trouble struct {
	incident.Finding
	Settings uint32 `json:"settings"` // the receiver's fingerprint
}

// Troubles returns what is wrong with the receivers, by name.
func (g *Group) Troubles() map[string]incident.Finding {
	stored, found := g.Node.Stored(), map[string]incident.Finding{}
	for _, r := range *g.list.Load() {
		// A change of the settings ends the trouble about refused recipients, since it may have removed them.
		if state, _ := stateOf(stored, r.Name); state.Trouble.Text != "" && (!state.Trouble.Partial || state.Trouble.Settings == fingerprint([]*Receiver{r})) {
			found[r.Name] = state.Trouble.Finding
		}
	}
	return found
}

// judge updates the trouble after the attempts of a tick. A trouble from an earlier term stays until the next attempt, if one is due.
func (w *worker) judge() {
	old, since := w.trouble, w.failingSince.Load()
	partial, isPartial := errors.AsType[*notify.PartialError](w.result)
	isCritical := old.Text != "" && !old.Warning

	switch {
	case w.isDeaf():
		broken := isCritical || time.Since(w.startedAt) >= brokenAfter
		text := "can hear nothing: its key " + w.flaw.key + " never matches; rollcall server --check-config says why"
		w.trouble = trouble{Finding: incident.Finding{Source: wire.SourceReceiver, Text: text, Warning: !broken}}
	case since != nil && time.Since(*since) >= pingGrace:
		refusedTwice := w.retried && isRefused(w.result)
		broken := refusedTwice || time.Since(*since) >= brokenAfter || isCritical
		w.trouble = trouble{Finding: incident.Finding{Source: wire.SourceReceiver, Text: "is failing: " + words.Line(w.result.Error(), maxReason), Warning: !broken}}
	case isPartial:
		text := "misses recipients: " + words.Line(partial.Reason, maxReason)
		w.trouble = trouble{incident.Finding{Source: wire.SourceReceiver, Text: text, Warning: true, Partial: true}, fingerprint([]*Receiver{&w.Receiver})}
	case since == nil && (w.tried || !old.Partial && !w.sender.HasNews()):
		w.trouble = trouble{}
	}
	if w.trouble != old {
		w.savedAt = time.Time{}
	}
}
