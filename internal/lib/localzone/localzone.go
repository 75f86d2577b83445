// Package localzone finds the time zones in which a scheduler on this machine may read a schedule.
package localzone

import (
	"bytes"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"
)

// wellFormed matches what may be the name of a zone or a POSIX rule.
var wellFormed = regexp.MustCompile(`^[A-Z<][-+\w/<>,.:]{1,63}$`)

// Candidates returns at most four zones, the likeliest first. Each is a name such as Europe/Berlin or, for a
// zone without a name, a POSIX rule such as CET-1CEST,M3.5.0,M10.5.0/3.
//
// Cron follows the system's zone, and some crons follow CRON_TZ. A scheduler inside a program follows TZ.
// Celery and Kubernetes use UTC on any machine.
func Candidates() []string { return candidates("/etc", time.Now()) }

// candidates takes the directory /etc, and the time in the zone of this process.
func candidates(etc string, now time.Time) []string {
	all := []string{ofVariable("CRON_TZ"), ofVariable("TZ"), ofSystem(etc, now), "UTC"}

	var zones []string
	for _, zone := range all {
		if isUTC(zone) {
			zone = "UTC"
		}
		if wellFormed.MatchString(zone) && !slices.Contains(zones, zone) {
			zones = append(zones, zone)
		}
	}
	return zones
}

func ofVariable(name string) string {
	value := strings.TrimPrefix(os.Getenv(name), ":")
	if strings.HasPrefix(value, "/") {
		return ofFile(value)
	}
	return strings.TrimPrefix(value, "posix/")
}

func ofSystem(etc string, now time.Time) string {
	zone := ofFile(filepath.Join(etc, "localtime"))
	if zone == "" { // Windows has no zone files
		return ruleOfClock(now)
	}

	// The name in this file may be outdated, so it only stands in for its own rule.
	text, _ := os.ReadFile(filepath.Join(etc, "timezone"))
	name := strings.TrimSpace(string(text))
	if !isUTC(name) && ruleOfFile(filepath.Join(etc, "../usr/share/zoneinfo", name)) == zone {
		return name
	}
	return zone
}

// ofFile returns the zone of a zone file, or "".
func ofFile(path string) string {
	target, _ := os.Readlink(path)
	for _, place := range []string{target, path} {
		_, name, found := strings.Cut(place, "zoneinfo/")
		name = strings.TrimPrefix(strings.TrimPrefix(name, "posix/"), "right/")
		if found && !isUTC(name) {
			return name
		}
	}
	return ruleOfFile(path)
}

// ruleOfFile returns the POSIX rule that is the last line of a zone file (RFC 8536), or "".
func ruleOfFile(path string) string {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return ""
	}

	data, _ := os.ReadFile(path)
	data, hasFooter := bytes.CutSuffix(data, []byte("\n"))
	if !hasFooter || !bytes.HasPrefix(data, []byte("TZif")) {
		return ""
	}
	return string(data[bytes.LastIndexByte(data, '\n')+1:])
}

// isUTC reports whether a zone is UTC. A file of that name may hold any zone: mounting the host's /etc/localtime
// into a container replaces the file to which the image links.
func isUTC(zone string) bool {
	return zone == "UTC" || zone == "Etc/UTC" || zone == "UTC0"
}
