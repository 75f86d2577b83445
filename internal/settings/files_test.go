package settings

import (
	"os"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/secret"
)

func TestReloadNamesChangedFiles(t *testing.T) {
	t.Chdir(t.TempDir())
	write := func(name, content string) {
		if err := os.WriteFile(name, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	files := []struct{ name, content, want string }{
		{"url", "http://hook/V", "notify: the URL of receiver ops"},
		{"headers", "Authorization: V", "notify: the headers of receiver ops"},
		{"template", `["V ${text} ${secret}"]`, "notify: the template of receiver ops"},
		{"key", "V", "notify: the secret of receiver ops"},
		{"smtp", "smtp://user:V@mail", "notify: the URL of receiver email"},
	}
	for _, f := range files {
		write(f.name, f.content)
	}
	write("cluster.secret", secret.New())

	text := `secret-file: cluster.secret
notify:
- {name: ops, webhook: "@url", header-file: headers, template: "@template", secret: "@key"}
- {email: "@smtp", from: a@example.com, to: b@example.com}
- {slack: "http://hook/one", label: "wiki=http://wiki/one"}
`
	r := startWithFile(t, text)
	for _, f := range files {
		write(f.name, strings.Replace(f.content, "V", "W", 1))
		clitest.CheckLines(t, r.mustReload(text).Changed, f.want)
		clitest.CheckLines(t, r.mustReload(text).Changed)
	}

	// The log hides these values, so their text seems the same.
	text = strings.Replace(text, "hook/one", "hook/two", 1)
	clitest.CheckLines(t, r.mustReload(text).Changed, "notify: the URL of receiver slack")
	text = strings.Replace(text, "wiki/one", "wiki/two", 1)
	clitest.CheckLines(t, r.mustReload(text).Changed, "notify: an option of receiver slack")

	clitest.CheckLines(t, r.mustReload(text).NeedsRestart)
	write("cluster.secret", secret.New())
	for range 2 {
		clitest.CheckLines(t, r.mustReload(text).NeedsRestart, "secret-file")
	}
}
