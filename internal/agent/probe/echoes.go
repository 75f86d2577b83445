package probe

import (
	"cmp"
	"encoding/base64"
	"net/http"
	"net/url"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/internal/catalog"
)

// minEcho is the length from which a value is masked in a response. Shorter ones are too often ordinary words.
const minEcho = 8

// plainHeaders have no credentials, and their values are common in responses.
var plainHeaders = []string{"Accept", "Accept-Encoding", "Accept-Language", "Cache-Control", "Content-Type", "Host", "X-Forwarded-Host"}

// hideEchoes masks the credentials of an HTTP check in a text from its server. Error pages often
// repeat the request, or the key that they refuse.
func hideEchoes(text string, p *catalog.Probe) string {
	secrets := slices.Concat(secretsOfURL(p.HTTP), secretsOfHeader(p.Header), []string{p.Body})
	secrets = slices.DeleteFunc(secrets, func(secret string) bool { return len(secret) < minEcho })

	return maskAll(hideQuery(text, p.HTTP), secrets)
}

// maskAll masks secrets in a text, and reorders their list.
func maskAll(text string, secrets []string) string {
	// A longer secret may contain a shorter one, and would not be found after it.
	slices.SortFunc(secrets, func(a, b string) int { return cmp.Compare(len(b), len(a)) })

	for _, secret := range secrets {
		text = strings.ReplaceAll(text, secret, masked)
	}
	return text
}

// secretsOfURL returns the forms in which a server gets the user, the password and the query of a URL.
func secretsOfURL(target string) []string {
	u, err := url.Parse(target)
	if err != nil {
		return nil
	}

	var secrets []string
	for pair := range strings.SplitSeq(u.RawQuery, "&") {
		_, value, _ := strings.Cut(pair, "=")
		decoded, _ := url.QueryUnescape(value) // "" if it is invalid
		secrets = append(secrets, value, decoded)
	}
	if u.User == nil {
		return secrets
	}

	user := u.User.Username()
	password, _ := u.User.Password()
	secrets = append(secrets, password, base64.StdEncoding.EncodeToString([]byte(user+":"+password)))
	if hasTokenAsUser(u) {
		secrets = append(secrets, user)
	}
	return secrets
}

// secretsOfHeader returns the values of a header, and their last words, such as the token after Bearer.
func secretsOfHeader(header map[string][]string) []string {
	var secrets []string
	for name, values := range header {
		if slices.Contains(plainHeaders, http.CanonicalHeaderKey(name)) {
			continue
		}
		for _, value := range values {
			value = strings.TrimSpace(value)
			secrets = append(secrets, value, lastWord(value))
		}
	}
	return secrets
}

func lastWord(value string) string { return value[strings.LastIndex(value, " ")+1:] }
