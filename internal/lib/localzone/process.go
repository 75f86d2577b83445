package localzone

import (
	"os"
	"time"
)

// OfProcess returns the zone in which date(1) would show the time: that of TZ, or else of the system. Like a
// candidate, it is a name or a POSIX rule.
func OfProcess() string {
	zone := ofVariable("TZ")
	if _, isSet := os.LookupEnv("TZ"); !isSet {
		zone = ofSystem("/etc", time.Now())
	}

	if zone == "" || isUTC(zone) {
		return "UTC"
	}
	return zone
}
