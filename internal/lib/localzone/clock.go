package localzone

import (
	"fmt"
	"sort"
	"time"
)

// ruleOfClock returns a POSIX rule that agrees with the zone of now during the next year.
func ruleOfClock(now time.Time) string {
	changes := changesWithinYear(now)
	if len(changes) < 2 {
		if offsetOf(now) == 0 {
			return "UTC"
		}
		return formatOffset(now)
	}

	summer, winter := changes[0], changes[1]
	if offsetOf(summer) < offsetOf(winter) {
		summer, winter = winter, summer
	}
	return formatOffset(winter) + formatOffset(summer) + "," + formatChange(summer) + "," + formatChange(winter)
}

// changesWithinYear returns the times at which the clocks change, up to a little more than a year after now.
func changesWithinYear(now time.Time) []time.Time {
	var changes []time.Time
	for day := range 380 {
		before := now.Truncate(time.Second).Add(time.Duration(day) * 24 * time.Hour)
		after := before.Add(24 * time.Hour)
		if offsetOf(before) == offsetOf(after) {
			continue
		}

		seconds := sort.Search(24*60*60, func(s int) bool {
			return offsetOf(before.Add(time.Duration(s)*time.Second)) != offsetOf(before)
		})
		changes = append(changes, before.Add(time.Duration(seconds)*time.Second))
	}
	return changes
}

func offsetOf(t time.Time) int {
	_, offset := t.Zone()
	return offset
}

// formatOffset returns a text such as <+0530>-05:30. POSIX counts hours to the west.
func formatOffset(t time.Time) string {
	west := t.In(time.FixedZone("", -offsetOf(t))).Format("-07:00")
	return "<" + t.Format("-0700") + ">" + west
}

// formatChange returns a text such as M3.5.0/02:00, by the clock before the change. Week 5 is the last one.
func formatChange(change time.Time) string {
	t := change.In(time.FixedZone("", offsetOf(change.Add(-time.Second))))

	week := (t.Day() + 6) / 7
	if t.AddDate(0, 0, 7).Month() != t.Month() {
		week = 5
	}
	return fmt.Sprintf("M%d.%d.%d/%s", t.Month(), week, t.Weekday(), t.Format("15:04"))
}
