// Package duration parses durations that may have days and weeks.
package duration

import (
	"regexp"
	"strconv"
	"strings"
	"time"
)

// Parse is time.ParseDuration with the further units d (24 hours) and w (7 days).
func Parse(text string) (time.Duration, error) { return time.ParseDuration(ExpandDays(text)) }

var daysOrWeeks = regexp.MustCompile(`[0-9.]+[dw]`)

// ExpandDays rewrites the days and weeks of a duration as hours.
func ExpandDays(text string) string {
	return daysOrWeeks.ReplaceAllStringFunc(strings.TrimSpace(text), func(part string) string {
		days, err := strconv.ParseFloat(part[:len(part)-1], 64)
		if err != nil {
			return part
		}
		if strings.HasSuffix(part, "w") {
			days *= 7
		}
		return strconv.FormatFloat(24*days, 'f', -1, 64) + "h"
	})
}
