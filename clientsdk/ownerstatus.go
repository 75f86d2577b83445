package clientsdk

import (
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk/internal/bootclock"
)

// ChooseStatus returns a patch for a device that sets the status of its owner, such as
// wire.StatusBusy, for all devices and later visits. The client does not repeat the choice when it
// registers the device again, because the person may have chosen another elsewhere.
func ChooseStatus(status string) wire.Patch {
	return wire.Patch{Choice: &wire.StatusChoice{Status: status}}
}

// pendingChoice is a choice of a status that the cluster has not acknowledged. The zero value is none.
type pendingChoice struct {
	choice wire.StatusChoice
	at     bootclock.Instant
}

// newChoice dates a choice, and numbers it unless the caller has. The numbers follow the wall clock, so
// that they also rise across restarts of a program with a fixed id.
func (c *Client) newChoice(choice wire.StatusChoice) pendingChoice {
	if choice.Status == "" {
		return pendingChoice{}
	}
	now := c.clock.Now()
	for choice.Seq == 0 {
		last := c.choiceSeq.Load()
		if next := max(last+1, uint64(now.At.UnixMilli())); c.choiceSeq.CompareAndSwap(last, next) {
			choice.Seq = next
		}
	}
	return pendingChoice{choice, now}
}

// toWire returns the choice with its present age, or nil.
func (p pendingChoice) toWire(c bootclock.Clock) *wire.StatusChoice {
	if p.choice.Status == "" {
		return nil
	}
	p.choice.AgeMS += c.Since(p.at).Milliseconds()
	return &p.choice
}
