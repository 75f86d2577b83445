// Package lockname maps the name of a lock, which is free text, to the key under which a cluster
// knows the lock. The Python and JavaScript clients compute the same keys. The mapping must never
// change: two clients that disagree on a key would both hold the lock.
package lockname

import (
	"crypto/sha256"
	"fmt"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"
)

// MetaKey is where a contender's meta has the name of its lock, if that differs from the key.
const MetaKey = "lock_name"

// Rule tells users which names pass Check.
const Rule = "want 1 to 255 bytes of UTF-8 without control characters"

const (
	maxName = 255
	maxKey  = 90
	maxID   = 128
)

var notInKey = regexp.MustCompile(`[^A-Za-z0-9._~:@+|='#-]+`)

// Check returns an error if name cannot be the name of a lock.
func Check(name string) error {
	isText := utf8.ValidString(name) && !strings.ContainsFunc(name, unicode.IsControl)
	if name == "" || len(name) > maxName || !isText {
		return fmt.Errorf("lock name %.100q: %s", name, Rule)
	}
	return nil
}

// IsFreeText reports whether a name cannot be an id, and therefore not a machine or a node either.
func IsFreeText(name string) bool {
	return notInKey.MatchString(name) || len(name) > maxID || isDotSegment(name)
}

// isDotSegment reports whether the path of a URL would lose a name.
func isDotSegment(name string) bool { return name == "." || name == ".." }

// Key returns the key of a name. A name that fits into an id is its own key. A name that fails
// Check is returned unchanged too, and the cluster refuses it.
func Key(name string) string {
	readable := notInKey.ReplaceAllLiteralString(name, "_")
	fits := readable == name && len(name) <= maxKey && !isDotSegment(name)
	if fits || Check(name) != nil {
		return name
	}

	sum := sha256.Sum256([]byte(name))
	suffix := fmt.Sprintf("~%x", sum[:8])
	return readable[:min(len(readable), maxKey-len(suffix))] + suffix
}
