package cli

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"

	"github.com/rogpeppe/go-internal/testscript"
)

// TestAlertScripts runs scripts whose $RECEIVER appends each post to the file posts.
func TestAlertScripts(t *testing.T) {
	t.Parallel()
	testscript.Run(t, testscript.Params{
		Dir:  "testdata/alerts",
		Cmds: map[string]func(*testscript.TestScript, bool, []string){"await": awaitSuccess, "capture": captureOutput},
		Setup: func(env *testscript.Env) error {
			posts, err := os.OpenFile(filepath.Join(env.WorkDir, "posts"), os.O_CREATE|os.O_APPEND|os.O_WRONLY, 0o600)
			if err != nil {
				return err
			}
			receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
				body, _ := io.ReadAll(r.Body)
				fmt.Fprintf(posts, "%s [%s] [%s] %s\n", r.URL.Path, r.Header.Get("Authorization"), r.Header.Get("Title"), body)
			}))
			env.Defer(func() {
				receiver.Close()
				posts.Close()
			})
			env.Setenv("RECEIVER", receiver.URL)
			return startNode(env, "require")
		},
	})
}
