package localzone

import (
	"slices"
	"time"
)

// TimesOf returns when the clocks of a zone show a reading, the earlier time first. The reading is given as if it were
// UTC. When the clocks change, they skip some readings or show them twice.
func TimesOf(reading time.Time, zone *time.Location) (times []time.Time) {
	for _, near := range []time.Time{reading.AddDate(0, 0, -1), reading.AddDate(0, 0, 1)} {
		_, offset := near.In(zone).Zone()
		at := reading.Add(-time.Duration(offset) * time.Second).In(zone)

		if _, actual := at.Zone(); actual == offset && !slices.ContainsFunc(times, at.Equal) {
			times = append(times, at)
		}
	}
	return times
}

// StartOfDay returns the first moment of a day, also if the clocks skip or repeat its midnight.
func StartOfDay(midnight time.Time, zone *time.Location) time.Time {
	if times := TimesOf(midnight, zone); len(times) > 0 {
		return times[0]
	}
	return ChangeBefore(midnight, zone)
}

// ChangeBefore returns when the clocks made the change that skips a reading.
func ChangeBefore(reading time.Time, zone *time.Location) time.Time {
	start, _ := reading.AddDate(0, 0, 1).In(zone).ZoneBounds()
	return start
}
