package params

import (
	"fmt"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/google/uuid"

	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/mail"
)

// Rule checks a text and returns a complaint, or "".
type Rule func(text string) (complaint string)

// alphabet is a set of ASCII characters.
type alphabet [256]bool

func newAlphabet(extra string) *alphabet {
	var a alphabet
	for c := range a {
		b := byte(c)
		a[c] = b >= 'a' && b <= 'z' || b >= 'A' && b <= 'Z' || b >= '0' && b <= '9' || strings.IndexByte(extra, b) >= 0
	}
	return &a
}

// ContainsOnly reports whether text has no character outside the alphabet.
func (a *alphabet) ContainsOnly(text string) bool {
	for i := range len(text) {
		if !a[text[i]] {
			return false
		}
	}
	return true
}

// ContainsOnlyBytes is ContainsOnly for bytes.
func (a *alphabet) ContainsOnlyBytes(text []byte) bool {
	for _, b := range text {
		if !a[b] {
			return false
		}
	}
	return true
}

var (
	NameAlphabet = newAlphabet("._-")
	IDAlphabet   = newAlphabet("._~:@+|='#-")
)

// HostAlphabet has the characters that a loop knows in a Host: no user, escape or zone.
var HostAlphabet = newAlphabet(".:-_[]")

// TokenAlphabet has the characters of a header's name (RFC 9110 section 5.6.2).
var TokenAlphabet = newAlphabet("!#$%&'*+-.^_`|~")

// IsName is the rule of namespaces, services and node ids.
func IsName(text string) string {
	if text == "" || len(text) > wire.MaxName || !NameAlphabet.ContainsOnly(text) {
		return "want [A-Za-z0-9._-]{1,64}"
	}
	return ""
}

// Discoverable reports whether service discovery may list a service. It omits rooms of free text,
// because its readers put names into host names, rules and configuration files.
func Discoverable(service string) bool { return service == "" || IsName(service) == "" }

// IsService is the rule of an optional service or room.
func IsService(text string) string {
	if text == "" {
		return ""
	}
	return IsRoom(text)
}

// IsID is the rule of lease ids. It admits what login providers issue, but no
// character that JSON escapes, and neither the comma of lists nor the star of patterns.
func IsID(text string) string {
	if text == "" || len(text) > wire.MaxID || text == "." || text == ".." || !IDAlphabet.ContainsOnly(text) {
		return "want [A-Za-z0-9._~:@+|='#-]{1,128}, but not . or .."
	}
	return ""
}

// IsPrefix is the rule of what an id may begin with.
func IsPrefix(text string) string {
	if len(text) > wire.MaxID || !IDAlphabet.ContainsOnly(text) {
		return "want [A-Za-z0-9._~:@+|='#-]{0,128}"
	}
	return ""
}

// isWords is the rule of short texts for people and programs: valid UTF-8 of
// low to high bytes, without control characters.
func isWords(text string, low, high int) string {
	if len(text) < low || len(text) > high || !utf8.ValidString(text) || strings.ContainsFunc(text, unicode.IsControl) {
		return fmt.Sprintf("want %d to %d bytes of UTF-8 without control characters", low, high)
	}
	return ""
}

func isAddress(text string) string { return isWords(text, 0, wire.MaxAddress) }

func isTag(text string) string { return isWords(text, 1, wire.MaxTag) }

func isMetaKey(text string) string { return isWords(text, 1, wire.MaxMetaKey) }

func isMetaValue(text string) string {
	if len(text) > wire.MaxMetaValue || !utf8.ValidString(text) {
		return fmt.Sprintf("want at most %d bytes of UTF-8", wire.MaxMetaValue)
	}
	return ""
}

// IsPrintable is the rule of header values that are kept: visible ASCII and
// spaces.
func IsPrintable(text string, high int) bool {
	if text == "" || len(text) > high {
		return false
	}
	for i := range len(text) {
		if text[i] < ' ' || text[i] > '~' {
			return false
		}
	}
	return true
}

// isFrom is the rule of the from field of a message.
func isFrom(text string) string { return isWords(text, 0, wire.MaxFrom) }

// IsKey checks an Idempotency-Key.
func IsKey(text string) string {
	if !IsPrintable(text, wire.MaxKey) {
		return fmt.Sprintf("want 1 to %d visible ASCII characters", wire.MaxKey)
	}
	return ""
}

// IsAnything is the rule that accepts every text.
func IsAnything(string) string { return "" }

// ParseUUID reads a message id: 36 characters, of any case.
func ParseUUID(text string) (mail.MessageID, bool) {
	if len(text) != 36 {
		return mail.MessageID{}, false
	}
	id, err := uuid.Parse(text)
	return mail.MessageID(id), err == nil
}

// IsUUID is the rule of message ids.
func IsUUID(text string) string {
	if _, ok := ParseUUID(text); !ok {
		return "want a UUID such as 018f4e2c-7b1a-7c3e-9d2f-0a1b2c3d4e5f"
	}
	return ""
}

func isRole(text string) string {
	if !slices.Contains(wire.Roles(), text) {
		return "want one of " + strings.Join(wire.Roles(), ", ")
	}
	return ""
}

// pastedToken is the complaint about a token or a secret in a member that is stored.
const pastedToken = "this is a token or a secret, which lists and backups would show: leave it out"

func isTokenName(text string) string {
	if problem.ContainsToken(text) {
		return pastedToken
	}
	return isWords(text, 0, wire.MaxTokenName)
}

// isIDPattern is the rule of what a token is bound to: an id, or a prefix of ids and a star.
func isIDPattern(text string) string {
	if problem.ContainsToken(text) {
		return pastedToken
	}
	if prefix, star := strings.CutSuffix(text, "*"); star && IsPrefix(prefix) == "" || IsID(text) == "" {
		return ""
	}
	return "want an id such as web-1, or a prefix with one * at its end such as web-*"
}

// isServicePattern is the rule of what a token is bound to: a service, or a prefix of services and a star.
func isServicePattern(text string) string {
	if problem.ContainsToken(text) {
		return pastedToken
	}
	if text == "*" || IsName(strings.TrimSuffix(text, "*")) == "" {
		return ""
	}
	return "want a service such as pay, or a prefix with one * at its end such as web-*"
}

// IsTokenID is the rule of a token's id in a path.
func IsTokenID(text string) string {
	if !wire.IsTokenID(text) {
		return "want the id of a token as rollcall token list shows it, not the token itself"
	}
	return ""
}
