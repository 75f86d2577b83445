package probe

import (
	"errors"
	"net/url"
	"strings"
)

// Every reader of the catalog sees the output of a check, and alerts carry it further. This file
// keeps the credentials of an HTTP check out of it.

const masked = "xxxxx" // as in url.URL.Redacted

// minToken is the length from which a user name counts as a token. Many APIs take a token in its place, with
// a fixed password such as x-oauth-basic.
const minToken = 16

// hideCredentials masks the password of a URL, a user name that is long or stands alone, and the query.
func hideCredentials(target string) string {
	u, err := url.Parse(target)
	if err != nil {
		return masked
	}
	if u.User == nil && u.RawQuery == "" && u.Fragment == "" {
		return target
	}

	if hasTokenAsUser(u) {
		u.User = url.User(masked)
	}
	if u.RawQuery != "" {
		u.RawQuery = masked
	}
	u.Fragment = ""
	return u.Redacted()
}

// hasTokenAsUser reports whether the user name of a URL is long or stands alone.
func hasTokenAsUser(u *url.URL) bool {
	password, _ := u.User.Password()
	return u.User != nil && (password == "" || len(u.User.Username()) >= minToken)
}

// hideQuery masks the query of target in a text that may repeat it, as the page for a 404 often does.
func hideQuery(text, target string) string {
	if u, err := url.Parse(target); err == nil && u.RawQuery != "" {
		return strings.ReplaceAll(text, "?"+u.RawQuery, "?"+masked)
	}
	return text
}

// describeRequestError returns the text of an error of net/http for a request to target.
func describeRequestError(err error, target string) string {
	if failed, ok := errors.AsType[*url.Error](err); ok {
		// That URL may be the target of a redirect. net/http has replaced its password with ***.
		shown := strings.Replace(hideCredentials(failed.URL), ":"+masked+"@", ":***@", 1)
		if u, err := url.Parse(target); err == nil && strings.HasSuffix(u.User.String(), ":") { // even an empty one, after a token
			shown = strings.Replace(shown, u.User.Username()+":***@", masked+"@", 1)
		}
		err = &url.Error{Op: failed.Op, URL: shown, Err: failed.Err}
	}

	// These errors have no type, and quote a header or a URL.
	text := err.Error()
	if before, _, found := strings.Cut(text, "invalid header field name"); found {
		return before + "invalid header field name: give each header as a name and a list of values"
	}
	if before, _, found := strings.Cut(text, "failed to parse Location header"); found {
		return before + "the redirect has an invalid Location header"
	}
	return text
}
