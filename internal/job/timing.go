package job

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/localzone"
	"github.com/rollcall/rollcall/internal/lib/words"
)

// TimingChange has the parameters of a ping that change its job's timing. Nil keeps a value.
type TimingChange struct {
	Schedule, TZ           *string
	GraceMS, MaxDurationMS *int64

	// Zones are the candidates for the zone of Schedule. They count only with it, and without TZ.
	Zones []string
}

// IsZero reports whether the change keeps the whole timing.
func (c TimingChange) IsZero() bool {
	return cmp.Or(c.Schedule, c.TZ) == nil && cmp.Or(c.GraceMS, c.MaxDurationMS) == nil
}

// applyTo returns the changed timing. A TTL, unless it is 0, replaces a schedule, and a schedule a TTL.
func (c TimingChange) applyTo(t wire.Timing, ttlMS int64) wire.Timing {
	t.Schedule, t.TZ = *cmp.Or(c.Schedule, &t.Schedule), *cmp.Or(c.TZ, &t.TZ)
	t.GraceMS, t.MaxDurationMS = *cmp.Or(c.GraceMS, &t.GraceMS), *cmp.Or(c.MaxDurationMS, &t.MaxDurationMS)
	if ttlMS != 0 {
		t.Schedule, t.TTLMS = "", ttlMS
	} else if t.Schedule != "" {
		t.TTLMS = 0
	}
	return t
}

// effective completes a declared timing with the job's own, and with the defaults.
func effective(declared, own wire.Timing) wire.Timing {
	t := declared
	if t.Schedule == "" && t.TTLMS == 0 {
		t.Schedule, t.TTLMS = own.Schedule, own.TTLMS
	}
	t.GraceMS, t.MaxDurationMS = cmp.Or(t.GraceMS, own.GraceMS), cmp.Or(t.MaxDurationMS, own.MaxDurationMS)
	if t.Schedule == "" {
		t.TZ, t.TTLMS = "", cmp.Or(t.TTLMS, wire.DefaultPingTTL.Milliseconds())
	} else {
		t.TZ, t.GraceMS = cmp.Or(ZoneOf(t.Schedule), t.TZ, own.TZ, "UTC"), cmp.Or(t.GraceMS, wire.DefaultJobGrace.Milliseconds())
	}
	return t
}

// CheckTiming returns the field of a timing that is invalid, and why. maxTTL limits a TTL with its grace.
func CheckTiming(t wire.Timing, maxTTL time.Duration, now time.Time) (field string, _ error) {
	zone, err := localzone.Load(t.TZ)
	if err != nil {
		return "tz", err
	}
	if t.Schedule != "" && t.TTLMS != 0 {
		return "schedule", errors.New("a job has a schedule or a ttl, but not both")
	}
	if t.Schedule != "" {
		s, err := parseSchedule(t.Schedule, zone)
		if err != nil {
			return "schedule", err
		}
		if s.next(now).Sub(now) >= never {
			return "schedule", errors.New("it never fires: want a day that its months have, and a time that the clocks do not skip")
		}
	} else if ttl, grace := time.Duration(t.TTLMS)*time.Millisecond, time.Duration(t.GraceMS)*time.Millisecond; ttl+grace > maxTTL {
		return "ttl", fmt.Errorf("%s between two runs and a grace of %s exceed the longest TTL of %s (this node's --max-ping-ttl): "+
			"give the job a schedule, or let it ping more often", inDays(ttl), inDays(grace), inDays(maxTTL))
	}
	return "", nil
}

func inDays(d time.Duration) string {
	if days := d.Hours() / 24; days >= 2 {
		return fmt.Sprintf("%.5g days", days)
	}
	return words.Duration(d)
}
