package leader

import "github.com/rollcall/rollcall/internal/lib/notify"

// Activity tells a Loop that something has happened, so that it does not rest.
type Activity struct {
	noted chan struct{} // capacity 1
}

// NewActivity returns an Activity at which nothing was noted yet.
func NewActivity() *Activity { return &Activity{noted: make(chan struct{}, 1)} }

// Note ends a rest of the loop, or prevents the next one. It never blocks.
func (a *Activity) Note() { notify.Wake(a.noted) }

// take reports whether Note was called since the last tick.
func (a *Activity) take() bool {
	select {
	case <-a.noted:
		return true
	default:
		return false
	}
}
