package mailwatch

import (
	"cmp"
	"regexp"
	"strings"
)

// The names of the fleets whose ids have nothing in common. No id has a space.
const (
	variousIDs     = "various ids"
	variousDevices = "various devices"
)

var (
	// hexadecimal matches UUIDs, MAC addresses and the like.
	hexadecimal = regexp.MustCompile(`^[[:xdigit:]:.-]{8,}$`)
	// firstWord splits an id into its first word and the rest.
	firstWord = regexp.MustCompile(`^([[:alnum:]]*)(.*)$`)
	// countedWord matches a word such as valve7.
	countedWord = regexp.MustCompile(`^[[:alpha:]]+[0-9]+$`)
	// numberedTail matches from the first word with a digit to the end, with the separator before it.
	numberedTail = regexp.MustCompile(`[^[:alnum:]]*[[:alpha:]]*[0-9].*`)
)

const digits = "0123456789"

// fleetName returns the name of the fleet to which a mailbox belongs.
func (b *mailbox) fleetName() string {
	if b.isDevice {
		return cmp.Or(b.reader.Service, b.stem, variousDevices)
	}
	return cmp.Or(b.reader.Service, b.stem, variousIDs)
}

// stemOf returns an id without the part that tells the members of a fleet apart, or "" if nothing is left. For a
// program, that part has a number, so billing-mailer and billing-export stay apart. Devices are often named by their
// places, so only their first word counts.
func stemOf(id string, isDevice bool) string {
	if hexadecimal.MatchString(id) {
		return ""
	}

	parts := firstWord.FindStringSubmatch(id)
	word, rest := parts[1], parts[2]
	if countedWord.MatchString(word) {
		word = strings.TrimRight(word, digits)
	} else if strings.ContainsAny(word, digits) || isDevice && rest == "" {
		word = ""
	}

	if isDevice {
		return word
	}
	return strings.TrimLeft(word+numberedTail.ReplaceAllString(rest, ""), "-_.:")
}

// guessServices gives a mailbox whose end record is gone the service of another one with the same stem. The
// messages of devices that went offline together expire at about the same time as their end records.
func guessServices(boxes []*mailbox) {
	services := map[name]string{}
	for _, b := range boxes {
		if b.reader.Service != "" && b.stem != "" {
			services[name{b.ns, b.stem}] = b.reader.Service
		}
	}

	for _, b := range boxes {
		if !b.isKnown {
			b.reader.Service = services[name{b.ns, b.stem}]
		}
	}
}
