package lockname

import (
	"cmp"
	"crypto/rand"
	"regexp"
	"strings"
)

// perRequestMark precedes the host in the id of a contender for a per-request lock. The mark is in the id, and
// not in a field, because events, end records, blocked slots and backups all have the id, and because nodes
// of every release accept it.
const perRequestMark = "req@"

// maxLabel is what an id has left for the mark and the host, beside the longest key and the random part.
const maxLabel = 26

var (
	notInHost = regexp.MustCompile(`\..*|[^A-Za-z0-9_-]`)
	// contenderID matches the end of KEY:HOST-RANDOM.
	contenderID = regexp.MustCompile(`:([^:]+)-[a-z0-9]{10}$`)
)

// NewID returns an id for a contender on a host: KEY:HOST-RANDOM, or KEY:req@HOST-RANDOM for a per-request lock.
func NewID(key, host string, perRequest bool) string {
	label := shorten(host, maxLabel)
	if perRequest {
		label = perRequestMark + PerRequestHost(host)
	}
	return key + ":" + label + "-" + strings.ToLower(rand.Text()[:10])
}

// PerRequestHost returns a host name as the id of a contender for a per-request lock has it.
func PerRequestHost(host string) string { return shorten(host, maxLabel-len(perRequestMark)) }

// shorten keeps the end of a long host name, which is where the names of pods differ.
func shorten(host string, size int) string {
	host = notInHost.ReplaceAllString(host, "")
	return cmp.Or(strings.TrimLeft(host[max(0, len(host)-size):], "-"), "host")
}

// Host returns the host in a contender's id, or "" if the id has another form than those of NewID.
func Host(id string) string {
	if match := contenderID.FindStringSubmatch(id); match != nil {
		return strings.TrimPrefix(match[1], perRequestMark)
	}
	return ""
}

// IsPerRequest reports whether an id is that of a contender for a per-request lock.
func IsPerRequest(id string) bool {
	suffix := id[max(0, strings.LastIndexByte(id, ':')):]
	return strings.HasPrefix(suffix, ":"+perRequestMark) && Host(suffix) != ""
}
