package lease

import (
	"cmp"
	"os"
	"path/filepath"
	"strings"
	"time"
)

// localZone returns the name of the time zone in which cron runs, or "" if it is unknown. etc is
// the directory /etc, and now is in local time.
func localZone(etc string, now time.Time) string {
	localtime := filepath.Join(etc, "localtime")
	if set := strings.TrimPrefix(cmp.Or(os.Getenv("CRON_TZ"), os.Getenv("TZ")), ":"); set != "" && set != localtime {
		if zone := loadZone(set); zone != nil {
			return zone.String()
		}
		return "" // a rule such as CET-1CEST, which Go takes for UTC
	}
	link, _ := os.Readlink(localtime)
	text, _ := os.ReadFile(filepath.Join(etc, "timezone"))
	for _, name := range []string{link, strings.TrimSpace(string(text)), "UTC"} {
		// A file may be outdated, and London has UTC only in winter.
		if zone := loadZone(name); zone != nil && sameOffset(now, zone) && sameOffset(now.AddDate(0, 6, 0), zone) {
			return zone.String()
		}
	}
	return ""
}

// differsFromSystem reports whether a zone has another time than the machine's own zone file.
func differsFromSystem(etc, name string, now time.Time) bool {
	data, _ := os.ReadFile(filepath.Join(etc, "localtime"))
	system, err := time.LoadLocationFromTZData("", data)
	return err == nil && !sameOffset(now.In(system), cmp.Or(loadZone(name), system))
}

// loadZone returns the zone with a name or a path, or nil.
func loadZone(name string) *time.Location {
	if _, rest, ok := strings.Cut(name, "zoneinfo/"); ok {
		name = strings.TrimPrefix(rest, "posix/")
	}
	if zone, err := time.LoadLocation(name); err == nil && name != "" {
		return zone
	}
	return nil
}

func sameOffset(t time.Time, zone *time.Location) bool {
	return t.Format("-0700") == t.In(zone).Format("-0700")
}
