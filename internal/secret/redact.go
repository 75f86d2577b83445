package secret

import (
	"regexp"

	"github.com/rollcall/rollcall/api/wire"
)

// credentialText matches a secret, a token, a ticket, and the user and password of a URL.
var credentialText = regexp.MustCompile(Prefix + `\w+|` + wire.TokenPrefix + `[a-z0-9]+_\w{16,}|eyJ[\w-]+\.[\w-]+\.[\w-]*|[^\s"\\]*:[^\s"\\]*@`)

// Redact removes credentials from a text, such as a token that was pasted into the wrong setting.
func Redact(text string) string { return credentialText.ReplaceAllLiteralString(text, "(hidden)") }
