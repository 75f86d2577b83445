package params

import (
	"fmt"
	"slices"
	"strings"
)

// inMilliseconds ends the name of every duration, except for those of a ping.
const inMilliseconds = "_ms"

var (
	// timeUnits are the endings that people give the name of a duration. Of two that overlap, the longer comes first.
	timeUnits = []string{"milliseconds", "seconds", "millis", "secs", "sec", "ms", "_s"}

	// pingDurations take a unit in their value, and a bare number means seconds.
	pingDurations = []string{pingTTL, jobGrace, jobMaxDuration}
)

// stem returns a name in lower case and without its unit: ttl_ms, TTL and ttlSeconds all become ttl.
func stem(name string) string {
	name = strings.ToLower(name)
	for _, unit := range timeUnits {
		if rest, ok := strings.CutSuffix(name, unit); ok {
			return strings.TrimRight(rest, "_-")
		}
	}
	return name
}

// isNearMiss reports whether a client that sent the name given may have meant the name known.
func isNearMiss(given, known string) bool {
	if known == NS {
		return given == "namespace"
	}
	isDuration := strings.HasSuffix(known, inMilliseconds) || slices.Contains(pingDurations, known)
	return isDuration && stem(given) == stem(known)
}

// didYouMean continues the refusal of an unknown name with the known one that it resembles, or
// returns "". It names the unit, because the value probably has to change too.
func didYouMean(given string, known []string) string {
	i := slices.IndexFunc(known, func(name string) bool { return isNearMiss(given, name) })
	if i < 0 {
		return ""
	}

	unit := ""
	if strings.HasSuffix(known[i], inMilliseconds) {
		unit = ", in milliseconds"
	} else if slices.Contains(pingDurations, known[i]) {
		unit = ", with a unit such as 90s"
	}
	return fmt.Sprintf(": did you mean %s%s?", known[i], unit)
}
