package job

import (
	"errors"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/localzone"
)

// CheckWindows returns the field of a recurring silence that is invalid, and why.
func CheckWindows(s wire.Silence, now time.Time) (field string, _ error) {
	zone := loadZone(s.TZ)
	if zone == nil {
		return "tz", localzone.ErrNotZone
	}
	times, err := parseSchedule(s.Schedule, zone)
	if err != nil {
		return "schedule", errors.New(strings.TrimSuffix(err.Error(), useTTL))
	}
	if times.next(times.next(now)).Sub(now) > 2*wire.MaxSilenceLead {
		return "schedule", errors.New("want one that fires at least once a year")
	}
	return "", nil
}

// Window returns a recurring silence with the times of the window that began last and includes now, or
// else of its next window. It skips the windows that begin before s.From. Other silences stay as they are.
func Window(s wire.Silence, now wire.Time) wire.Silence {
	if s.Schedule == "" {
		return s
	}
	zone := loadZone(s.TZ)
	times, err := parseSchedule(s.Schedule, zone)
	if zone == nil || err != nil { // only if this node knows fewer zones than the node that checked it
		return s
	}
	length := time.Duration(s.ForMS) * time.Millisecond
	start := times.next(max(now-wire.Time(s.ForMS), s.From-1).Time())
	for step := length / 2; step >= time.Minute/4 && start.Before(now.Time()); step /= 2 { // bisects overlapping windows
		if later := times.next(start.Add(step)); later.After(start) && !later.After(now.Time()) {
			start = later
		}
	}
	s.From, s.Until = wire.Time(start.UnixMilli()), wire.Time(start.Add(length).UnixMilli())
	return s
}
