package agent

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// scrapeChecks returns the lines of /metrics about single checks, without the prefix of their names.
func scrapeChecks(t *testing.T, addr string, header http.Header) (lines []string) {
	t.Helper()
	status, body := send(t, http.MethodGet, "http://"+addr+"/metrics", header)
	if status != http.StatusOK || !strings.Contains(body, "\nrollcall_agent_checks{") {
		t.Fatalf("got %d %s, want 200 and the agent's totals", status, body)
	}

	for line := range strings.Lines(body) {
		if rest, ok := strings.CutPrefix(line, "rollcall_agent_check_"); ok {
			lines = append(lines, strings.TrimSpace(rest))
		}
	}
	return lines
}

func send(t *testing.T, method, url string, header http.Header) (status int, body string) {
	t.Helper()
	request, err := http.NewRequestWithContext(t.Context(), method, url, nil)
	if err != nil {
		t.Fatal(err)
	}
	request.Header = header
	request.Host = header.Get("Host")
	request.Close = true

	response, err := http.DefaultClient.Do(request)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()

	text, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return response.StatusCode, string(text)
}

func TestEachCheckHasMetricsWhileItExists(t *testing.T) {
	t.Parallel()
	shop := httptest.NewServer(http.HandlerFunc(func(http.ResponseWriter, *http.Request) {}))
	defer shop.Close()
	a := start(t, configOf(t, rollcalltest.New(t), "m1"))

	a.want(`PUT /v1/agent/service/register {"ID":"shop-1","Name":"shop","Check":{"HTTP":"`+shop.URL+`?key=secret","Interval":"1h"}}`, 200, "")
	a.want(`PUT /v1/agent/check/register {"Name":"a \"quoted\" \\ name","TTL":"1h","Status":"warning"}`, 200, "")
	a.want(`PUT /v1/agent/check/register {"Name":"raid","TTL":"1h"}`, 200, "")
	a.want("PUT /v1/agent/service/maintenance/shop-1?enable=true", 200, "")

	const labels = `{check="service:shop-1",service="shop",type="http"} `
	ofMachine := []string{`status{check="a \"quoted\" \\ name",service="",type="ttl"} 1`, `status{check="raid",service="",type="ttl"} 2`}
	want := slices.Concat([]string{"failures_total" + labels + "0"}, ofMachine, []string{"status" + labels + "0"})
	testenv.Retry(t, time.Minute, func() error {
		got := scrapeChecks(t, a.Addr(), http.Header{})
		if len(got) == 0 || !slices.Equal(got[1:], want) {
			return fmt.Errorf("got %q, want a duration and %q", got, want)
		}
		if took, ok := strings.CutPrefix(got[0], "duration_seconds"+labels); !ok || took == "0" {
			return fmt.Errorf("got %q, want the duration of the probe", got[0])
		}
		return nil
	})

	a.want("PUT /v1/agent/service/deregister/shop-1", 200, "")
	if got := scrapeChecks(t, a.Addr(), http.Header{}); !slices.Equal(got, ofMachine) {
		t.Errorf("after the deregistration: got %q, want %q", got, ofMachine)
	}
}

func TestWhoSeesTheMetricsOfChecks(t *testing.T) {
	t.Parallel()
	server := rollcalltest.New(t)
	open := func(node string, change func(*Config)) *running {
		cfg := configOf(t, server, node)
		cfg.Services = filepath.Join(t.TempDir(), "services.yaml")
		if err := os.WriteFile(cfg.Services, []byte("checks: [{name: raid, ttl: 1h}]"), 0o600); err != nil {
			t.Fatal(err)
		}
		change(&cfg)
		return start(t, cfg)
	}
	closed := open("m1", func(c *Config) { c.HasClusterToken = true })
	guarded := open("m2", func(c *Config) {
		c.Token = "secret"
		c.MonitorAddr = "127.0.0.1:0"
	})

	for name, test := range map[string]struct {
		addr   string
		header http.Header
		want   int // series
	}{
		"a closed port":                 {closed.Addr(), http.Header{}, 1},
		"a web page under another name": {closed.Addr(), http.Header{"Host": {"page.example"}}, 0},
		"no token":                      {guarded.Addr(), http.Header{}, 0},
		"a wrong token":                 {guarded.Addr(), http.Header{"Authorization": {"Bearer guess"}}, 0},
		"the token":                     {guarded.Addr(), http.Header{"Authorization": {"Bearer secret"}}, 1},
		"the monitor port":              {guarded.monitor.Addr(), http.Header{"Host": {"m2.example"}}, 1},
	} {
		if got := scrapeChecks(t, test.addr, test.header); len(got) != test.want {
			t.Errorf("%s: got %q, want %d series", name, got, test.want)
		}
	}
}

func TestTheMonitorPortServesNoAPI(t *testing.T) {
	t.Parallel()
	cfg := configOf(t, rollcalltest.New(t), "m1")
	cfg.MonitorAddr = "127.0.0.1:0"
	a := start(t, cfg)

	for request, want := range map[string]int{
		"GET /healthz":         http.StatusOK,
		"GET /v1/agent/checks": http.StatusNotFound,
		"PUT /v1/agent/reload": http.StatusNotFound,
	} {
		method, path, _ := strings.Cut(request, " ")
		if got, body := send(t, method, "http://"+a.monitor.Addr()+path, http.Header{}); got != want {
			t.Errorf("%s: got %d %s, want %d", request, got, body, want)
		}
	}

	cfg.Dir = t.TempDir()
	cfg.MonitorAddr = a.monitor.Addr()
	if _, err := Open(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), "another --monitor-addr") {
		t.Errorf("with a port in use: got %v, want advice to choose another --monitor-addr", err)
	}
}
