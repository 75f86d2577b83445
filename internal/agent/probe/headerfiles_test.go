package probe

import (
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/rollcall/rollcall/internal/catalog"
)

func writeSecret(t *testing.T, path, content string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestSecretsAreReadAsPeopleSaveThem(t *testing.T) {
	dir := t.TempDir()
	for content, want := range map[string]string{
		"s3cret":                         "Bearer s3cret",
		"s3cret\n":                       "Bearer s3cret",
		"\ufeffs3cret\r\n":               "Bearer s3cret",
		"\xff\xfes\x003\x00\r\x00\n\x00": "Bearer s3",
		"Bearer s3cret\n":                "Bearer s3cret",

		"\n":                           "the file is empty",
		"s3cret\ns3cret":               "has several lines",
		strings.Repeat("s3cret", 3000): "larger than 16384 bytes",
	} {
		writeSecret(t, filepath.Join(dir, "token"), content)
		secrets, err := readSecrets(dir, &catalog.Probe{BearerTokenFile: "token"})
		if err == nil && secrets["Authorization"] != want {
			t.Errorf("%.20q: got %q, want %q", content, secrets["Authorization"], want)
		}
		if err != nil && (!strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "s3cret")) {
			t.Errorf("%.20q: got %v, want %q without the content", content, err, want)
		}
	}
}

func TestLinksMustStayInTheDirectoryOfSecrets(t *testing.T) {
	outside := t.TempDir()
	dir := filepath.Join(outside, "secrets")
	if err := os.MkdirAll(filepath.Join(dir, "..2027_01_10"), 0o700); err != nil {
		t.Fatal(err)
	}
	writeSecret(t, filepath.Join(outside, "other"), "s3cret")
	writeSecret(t, filepath.Join(dir, "..2027_01_10", "token"), "s3cret")

	// The first two are the layout of a Kubernetes volume.
	for link, target := range map[string]string{"..data": "..2027_01_10", "token": "..data/token", "out": "../other"} {
		if err := os.Symlink(target, filepath.Join(dir, link)); err != nil {
			t.Skip(err)
		}
	}

	for name, want := range map[string]string{"token": "<nil>", "out": "stay within --secrets-dir", "..data": "a regular file", "gone": "no such file: create it"} {
		if err := CheckSecrets(dir, &catalog.Probe{BearerTokenFile: name}); !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%s: got %v, want %q", name, err, want)
		}
	}
}

func TestSecretsReachOnlyTheirHostAndNoOutput(t *testing.T) {
	const secret = `k"/+1` // shorter than minEcho, and changed by every kind of quoting
	dir := t.TempDir()
	writeSecret(t, filepath.Join(dir, "key"), secret)

	f := &fakeNet{names: map[string]string{"web": "192.0.2.1", "other": "192.0.2.11"}, respond: func(w io.Writer, r *http.Request) {
		key := r.Header.Get("X-Key")
		switch {
		case key != secret || r.Header.Get("Authorization") != "Bearer "+secret:
			reply(w, "401 No", "", "")
		case r.URL.Path == "/here":
			reply(w, "302 Found", "Location: /\r\n", "")
		case r.URL.Path == "/away":
			reply(w, "302 Found", "Location: http://other/\r\n", "")
		case r.URL.Path == "/lost":
			reply(w, "302 Found", "Location: http://nowhere/"+url.PathEscape(key)+"\r\n", "")
		case r.URL.Path == "/garbage":
			fmt.Fprint(w, key, "\r\n\r\n")
		default:
			reply(w, "200 "+key, "", fmt.Sprintf(`{"key": %q}`, key))
		}
	}}

	for _, c := range []struct {
		path     string
		bodyJSON []string
		want     string
	}{
		{path: "", want: "200 OK"},
		{path: "here", want: "200 OK"},
		{path: "away", want: "401 Unauthorized " + otherHostHint},
		{path: "lost", want: "dial tcp: lookup nowhere: no such host"},
		{path: "garbage", want: `malformed HTTP response "xxxxx"`},
		{path: "", bodyJSON: list("$.key == 1"), want: `$.key is "xxxxx"`},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := &catalog.Probe{HTTP: "http://web/" + c.path, HeaderFiles: map[string]string{"x-key": "key"}, BearerTokenFile: "key", BodyJSON: c.bodyJSON}
			got := Network{Lookup: f.lookup, Dial: f.dial, SecretsDir: dir}.Run(t.Context(), p, 0)
			if !strings.HasSuffix(got.Output, c.want) || strings.Contains(got.Output, "+1") {
				t.Errorf("got %q, want the end %q and no secret", got.Output, c.want)
			}
		})
	}
}
