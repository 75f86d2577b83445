package clientsdk

import (
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

func pinnedToken() string { return wire.NewCredential(wire.Pin{1}).Text() }

func newFile(t *testing.T, content string) string {
	path := filepath.Join(t.TempDir(), "file")
	rewriteFile(t, path, content)
	return path
}

func rewriteFile(t *testing.T, path, content string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestEndpointsOfAPinnedToken(t *testing.T) {
	t.Setenv(transport.EnvToken, "")
	t.Setenv(transport.EnvCACert, "")
	t.Setenv(transport.EnvTokenFile, newFile(t, pinnedToken()+"\r\n"))
	for text, want := range map[string]string{
		"":                              "https://127.0.0.1:7700",
		"n1,::1,n2:8,https://n3":        "https://n1:7700 https://[::1]:7700 https://n2:8 https://n3",
		"http://localhost,http://[::1]": "http://localhost http://[::1]",
	} {
		t.Setenv(transport.EnvAddr, text)
		endpoints := orPanic(loadCredentials(ConfigFromEnv())).Endpoints
		if got := fmt.Sprint(endpoints); got != "["+want+"]" {
			t.Errorf("%q is %q, want %q", text, got, want)
		}
	}
}

func TestMistakesAreNamedWithoutTheToken(t *testing.T) {
	token := pinnedToken()
	key := strings.Split(token, "_")[2]
	for i, e := range []struct {
		config Config
		want   string
	}{
		{Config{Token: token[:40]}, "mistyped"},
		{Config{Token: token[1:]}, "mistyped"},
		{Config{Token: "Bearer " + token}, "mistyped"},
		{Config{TokenFile: newFile(t, token+"0")}, "mistyped"},
		{Config{Token: secretPrefix + key}, "secret of the nodes"},
		{Config{TokenFile: newFile(t, "")}, "one line"},
		{Config{TokenFile: newFile(t, token+"\n"+token)}, "one line"},
		{Config{TokenFile: token}, "read the token file"},
		{Config{Token: token, TokenFile: "file"}, "only one"},
		{Config{Endpoints: []string{"https://n1?token=" + token}}, "endpoint"},
		{Config{Token: token, Endpoints: []string{"n1", "http://n2:7700"}}, "write https://n2:7700"},
		{Config{Token: token, Endpoints: []string{"http://localhost.example"}}, "plain text"},
	} {
		_, err := New(e.config)
		if err == nil || !strings.Contains(err.Error(), e.want) || strings.Contains(err.Error(), key[:12]) {
			t.Errorf("%d: got %v, want %q", i, err, e.want)
		}
		if errors.Is(err, wire.ErrMalformedToken) != (e.want == "mistyped") {
			t.Errorf("%d: wrong kind of error: %v", i, err)
		}
	}
}

func TestPrintingShowsNoToken(t *testing.T) {
	config := Config{Token: pinnedToken(), Namespace: "acme"}
	c := openClient(t, config)
	var out strings.Builder
	for _, v := range []any{config, &config, c, c.transport.Credentials} {
		for _, verb := range []string{"%v", "%+v", "%#v", "%s"} {
			fmt.Fprintf(&out, verb, v)
		}
		slog.New(slog.NewJSONHandler(&out, nil)).Info("start", "value", v)
	}
	if strings.Contains(out.String(), config.Token) || !strings.Contains(out.String(), "Namespace:acme") {
		t.Error(out.String())
	}
}

func TestAnUnusableTokenFileKeepsTheLastToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log strings.Builder
		file := newFile(t, "old")
		cr := orPanic(loadCredentials(Config{Endpoints: endpoints, TokenFile: file, Logger: slog.New(slog.NewTextHandler(&log, nil))}))
		// The whole pinned token is unusable because the endpoints are plain.
		for _, content := range []string{"", pinnedToken()[:50], pinnedToken()} {
			rewriteFile(t, file, content)
			if pass(tokenFileEvery); cr.Current().Text != "old" {
				t.Errorf("%q was taken", content)
			}
		}
		rewriteFile(t, file, "new")
		if pass(tokenFileEvery); cr.Current().Text != "new" || strings.Count(log.String(), "WARN") != 1 {
			t.Errorf("token %q, log:\n%s", cr.Current().Text, &log)
		}
	})
}
