package access

import (
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
)

func TestParseLifetime(t *testing.T) {
	for text, want := range map[string]time.Duration{"90d": 90 * 24 * time.Hour, "1d12h": 36 * time.Hour, "1.5d": 36 * time.Hour, "2s": 2 * time.Second, "never": 0} {
		if got, err := parseLifetime(text); got != want || err != nil {
			t.Errorf("%q: %v, %v; want %v", text, got, err, want)
		}
	}
	for _, text := range []string{"", "0", "0d", "90", "d", "-1d", "1d-1h", "1,5d", "90days", "999999999d"} {
		if got, err := parseLifetime(text); exit.Code(err) != exit.Usage {
			t.Errorf("%q: %v, %v; want a usage error", text, got, err)
		}
	}
}

func FuzzParseLifetime(f *testing.F) {
	f.Add("90d")
	f.Add("106751d23h")
	f.Fuzz(func(t *testing.T, text string) {
		if got, err := parseLifetime(text); err == nil && text != neverExpires && command.CeilMilliseconds(got) <= 0 {
			t.Errorf("%q makes a token that never expires", text)
		}
	})
}

func TestTokenCreateBindsOnlyWhatIsAsked(t *testing.T) {
	f := clitest.StartFake(t, map[string]string{"POST /v1/tokens": `{"id":"a1","token":"text"}`})
	t.Setenv("ROLLCALL_NS", "other")
	if out, errOut := rollcall.Run(t, exit.Done, "token", "create", "--role", "reader"); out != "text\n" || errOut != "" {
		t.Errorf("it printed %q and %q", out, errOut)
	}
	out, _ := rollcall.Run(t, exit.Done, "token", "create", "--role", "service", "--id", "web-*", "--id", "db", "--ns", "a,b", "--expires", "90d", "-o", "json")
	clitest.CheckLines(t, []string{out}, `{"id":"a1","token":"text"}`+"\n")
	for _, flag := range []string{"--role", "--id", "--ns", "--expires"} {
		rollcall.Run(t, exit.Usage, "token", "create", "--role", "service", flag, "")
	}
	clitest.CheckLines(t, f.RequestLines(),
		`POST /v1/tokens ns=other {"role":"reader"}`,
		`POST /v1/tokens ns=other {"role":"service","namespaces":["a","b"],"ids":["web-*","db"],"expires_in_ms":7776000000}`)
}
