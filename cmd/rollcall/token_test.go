package main

import (
	"fmt"
	"os"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/secret"
)

func TestParseLifetime(t *testing.T) {
	for text, want := range map[string]time.Duration{"90d": 90 * day, "1d12h": 36 * time.Hour, "1.5d": 36 * time.Hour, "2s": 2 * time.Second, "never": 0} {
		if got, err := parseLifetime(text); got != want || err != nil {
			t.Errorf("%q: %v, %v; want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "0", "0d", "90", "d", "-1d", "1d-1h", "1,5d", "90days", "999999999d"} {
		if got, err := parseLifetime(text); exitCode(err) != exitUsage {
			t.Errorf("%q: %v, %v; want a usage error", text, got, err)
		}
	}
}

func FuzzParseLifetime(f *testing.F) {
	f.Add("90d")
	f.Add("106751d23h")
	f.Fuzz(func(t *testing.T, text string) {
		if got, err := parseLifetime(text); err == nil && text != neverExpires && ceilMilliseconds(got) <= 0 {
			t.Errorf("%q makes a token that never expires", text)
		}
	})
}

func TestTokenCreateBindsOnlyWhatIsAsked(t *testing.T) {
	f := startFake(t, map[string]string{"POST /v1/tokens": `{"id":"a1","token":"text"}`})
	t.Setenv("ROLLCALL_NS", "other")
	if out, errOut := runCLI(t, exitDone, "token", "create", "--role", "reader"); out != "text\n" || errOut != "" {
		t.Errorf("it printed %q and %q", out, errOut)
	}
	out, _ := runCLI(t, exitDone, "token", "create", "--role", "service", "--id", "web-*", "--id", "db", "--ns", "a,b", "--expires", "90d", "-o", "json")
	checkLines(t, []string{out}, `{"id":"a1","token":"text"}`+"\n")
	for _, flag := range []string{"--role", "--id", "--ns", "--expires"} {
		runCLI(t, exitUsage, "token", "create", "--role", "service", flag, "")
	}
	checkLines(t, f.requestLines(),
		`POST /v1/tokens  {"role":"reader"}`,
		`POST /v1/tokens  {"role":"service","namespaces":["a","b"],"ids":["web-*","db"],"expires_in_ms":7776000000}`)
}

func TestCredentialsInTheWrongPlaceAreNotRepeated(t *testing.T) {
	credential := wire.NewCredential(wire.Pin{1})
	token, clusterSecret := credential.Text(), secret.New()
	f := startFake(t, map[string]string{"DELETE /v1/tokens/" + credential.ID: `{}`})
	t.Setenv("ROLLCALL_TOKEN", token)
	for line, code := range map[string]int{
		"token revoke " + token:                         exitDone,
		"token revoke " + token[:60]:                    exitUsage,
		"token " + token:                                exitUsage,
		"token repin " + token:                          exitUsage,
		"alive --token-file " + token:                   exitUsage,
		"alive --token=" + token:                        exitUsage,
		"alive --help":                                  exitDone,
		"secret show " + clusterSecret:                  exitUsage,
		"secret show ca --secret-file " + clusterSecret: exitUsage,
	} {
		out, errOut := runCLI(t, code, strings.Fields(line)...)
		if text := out + errOut; strings.Contains(text, token[20:40]) || strings.Contains(text, clusterSecret[20:40]) {
			t.Errorf("%s printed %q", line, text)
		}
	}
	checkLines(t, f.requestLines(), "DELETE /v1/tokens/"+credential.ID)
}

// TestTokenFromAPipeChoosesHTTPS: the token is needed for the default endpoint and again for
// the client, but a pipe gives it only once.
func TestTokenFromAPipeChoosesHTTPS(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("needs /dev/fd")
	}
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	token := wire.NewCredential(wire.Pin{1}).Text()
	fmt.Fprintln(w, token)
	w.Close()
	t.Setenv("ROLLCALL_ADDR", "")
	t.Setenv("ROLLCALL_TOKEN", "")
	t.Setenv("ROLLCALL_TOKEN_FILE", fmt.Sprint("/dev/fd/", r.Fd()))
	var c clusterCommand
	cmd := c.newCmd("test", "", nil, nil)
	if err := cmd.PreRunE(cmd, nil); err != nil {
		t.Fatal(err)
	}
	credentials, err := c.clientConfig().Credentials()
	if err != nil {
		t.Fatal(err)
	}
	checkLines(t, append(credentials.Endpoints(), credentials.Token()), "https://127.0.0.1:7700", token)
}
