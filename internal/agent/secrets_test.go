package agent

import (
	"fmt"
	"io/fs"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// guardedSite accepts one token, and repeats the header that it gets.
type guardedSite struct {
	url      string
	token    atomic.Value
	requests atomic.Int32
}

// configWithSecret returns an agent whose service shop sends the token first-s3cret to a site.
func configWithSecret(t *testing.T) (Config, *guardedSite) {
	site := &guardedSite{}
	site.token.Store("first-s3cret")
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		site.requests.Add(1)
		if r.Header.Get("Authorization") != fmt.Sprint("Bearer ", site.token.Load()) {
			w.WriteHeader(http.StatusUnauthorized)
		}
		fmt.Fprint(w, r.Header)
	}))
	t.Cleanup(server.Close)
	site.url = server.URL

	cfg := configOf(t, rollcalltest.New(t), "m1")
	cfg.Services = filepath.Join(t.TempDir(), "services.yaml")
	cfg.SecretsDir = t.TempDir()
	saveText(t, filepath.Join(cfg.SecretsDir, "token"), "first-s3cret\n")
	saveText(t, cfg.Services, "service: {name: shop, check: {http: '"+site.url+"', bearer_token_file: token, header: {}, interval: 1s}}")
	return cfg, site
}

func saveText(t *testing.T, path, content string) {
	t.Helper()
	if err := os.WriteFile(path, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestASecretRotatesAndStaysHidden(t *testing.T) {
	t.Parallel()
	cfg, site := configWithSecret(t)
	log, err := os.Create(filepath.Join(cfg.Dir, "log"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = log.Close() })
	cfg.Logger = slog.New(slog.NewTextHandler(log, nil))

	a := start(t, cfg)
	a.await("GET /v1/health/service/shop?passing", 200, "200 OK")

	site.token.Store("second-s3cret")
	a.await("GET /v1/health/state/critical", 200, "401 Unauthorized")
	for _, path := range []string{"agent/checks", "agent/service/shop", "agent/self", "agent/health/service/id/shop", "health/service/shop"} {
		if a.try("GET /v1/"+path, 200, "s3cret") == nil || a.try("GET /v1/"+path, 503, "s3cret") == nil {
			t.Errorf("got the secret from %s, want it hidden", path)
		}
	}

	token := filepath.Join(cfg.SecretsDir, "token")
	saveText(t, token, "second-s3cret\n")
	a.await("GET /v1/health/service/shop?passing", 200, "200 OK")

	a.stop()
	a = start(t, cfg)
	a.await("GET /v1/health/service/shop?passing", 200, "200 OK")

	if err := os.Remove(token); err != nil {
		t.Fatal(err)
	}
	a.await("GET /v1/health/state/critical", 200, "--secrets-dir has no such file")
	a.stop()

	err = filepath.WalkDir(cfg.Dir, func(path string, _ fs.DirEntry, err error) error {
		if content, _ := os.ReadFile(path); strings.Contains(string(content), "s3cret") {
			t.Errorf("got the secret in %s, want it nowhere", path)
		}
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
}

func TestTheAPIGetsNoSecretAndNoBody(t *testing.T) {
	t.Parallel()
	cfg, site := configWithSecret(t)
	a := start(t, cfg)
	a.await("GET /v1/health/service/shop?passing", 200, "200 OK")

	target := `"ID":"service:shop","Name":"c","HTTP":"` + site.url + `/other","Interval":"1s"`
	for _, key := range []string{
		`"BearerTokenFile":"token"`, `"bearer_token_file":"token"`, `"HeaderFiles":{"X-Key":"token"}`,
		`"BodyContains":["a"]`, `"BodyNotContains":["a"]`, `"BodyJSON":["$.a"]`,
	} {
		check := "{" + target + "," + key + "}"
		a.want("PUT /v1/agent/check/register "+check, 400, "works only in a file")
		a.want(`PUT /v1/agent/service/register {"Name":"shop","Checks":[`+check+`]}`, 400, "works only in a file")
	}

	// A check that replaces the one of the file inherits nothing.
	a.want(`PUT /v1/agent/check/register {`+target+`,"ServiceID":"shop","StatusCodes":[401,"5xx"],"MaxResponseTime":"1m"}`, 200, "")
	a.await("GET /v1/agent/checks", 200, `/other: 401 Unauthorized"`)
	a.want("GET /v1/agent/health/service/id/shop", 200, `"passing"`)
}

func TestAStoredCheckSendsSecretsOnlyWhileAFileHasIt(t *testing.T) {
	t.Parallel()
	cfg, site := configWithSecret(t)
	a := start(t, cfg)
	a.await("GET /v1/health/service/shop?passing", 200, "200 OK")
	a.want(`PUT /v1/agent/service/register {"Name":"shop"}`, 200, "") // the service and its check now outlast the file

	saveText(t, cfg.Services, "services: []")
	a.want("PUT /v1/agent/reload", 200, "")
	a.await("GET /v1/health/state/critical", 200, "was not sent")
	a.stop()

	before := site.requests.Load()
	a = start(t, cfg)
	testenv.Eventually(t, time.Minute, "the check has had its turn", func() bool { return a.store.Stats().Probes > 0 })
	if got := site.requests.Load(); got != before {
		t.Errorf("got %d requests after the restart, want none", got-before)
	}
}
