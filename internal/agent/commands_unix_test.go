//go:build unix

package agent

import (
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

func configWithScripts(t *testing.T) Config {
	cfg := configOf(t, rollcalltest.New(t), "m1")
	cfg.Services, cfg.ScriptChecks = filepath.Join(t.TempDir(), "services.yaml"), true
	writeScript(t, cfg, "")
	return cfg
}

// writeScript gives the service db a check that runs a script. Without one the file has no service.
func writeScript(t *testing.T, cfg Config, script string) {
	content := "services: []"
	if script != "" {
		content = fmt.Sprintf("service: {name: db, check: {args: [sh, -c, %q, hunter2], interval: 1h, timeout: 1h}}", script)
	}
	if err := os.WriteFile(cfg.Services, []byte(content), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestACommandOfAFileDecidesAndStaysHidden(t *testing.T) {
	t.Parallel()
	cfg := configWithScripts(t)
	writeScript(t, cfg, "echo fine")
	a := start(t, cfg)
	a.await("GET /v1/health/service/db?passing", 200, `"Type":"script"`)
	for _, path := range []string{"agent/checks", "agent/services", "agent/service/db", "agent/self", "agent/health/service/id/db", "health/service/db", "health/state/any"} {
		if a.want("GET /v1/"+path, 200, ""); a.try("GET /v1/"+path, 200, "hunter2") == nil {
			t.Errorf("%s shows the arguments", path)
		}
	}
	if published := a.store.Published().Records; len(published) != 2 {
		t.Errorf("got %v, want the node and the service", published)
	} else {
		for _, r := range published {
			if len(r.Checks) > 0 && r.Checks[0].Probe != nil {
				t.Error("the cluster gets the arguments")
			}
		}
	}
	writeScript(t, cfg, "echo broken; exit 2")
	a.want("PUT /v1/agent/reload", 200, "")
	a.await("GET /v1/health/state/critical", 200, "broken")
}

func TestTheAPITakesNoCommandEvenWithTheFlag(t *testing.T) {
	t.Parallel()
	a := start(t, configWithScripts(t))
	const command = `["true"]`
	for _, key := range []string{"Args", "args", "ARGS", "a_r_g_s", `\u0041rgs`, "Argſ", "ScriptArgs", "script_args"} {
		for _, other := range []string{``, `"TCP":"127.0.0.1:1",`, `"Args":null,`, `"ARGs":[],`} {
			check := `{"Name":"c","Interval":"1s",` + other + `"` + key + `":` + command + `}`
			for _, request := range []string{"check/register " + check, `service/register {"Name":"s","Check":` + check + `}`, `service/register {"Name":"s","Checks":[` + check + `]}`} {
				text := "--enable-local-script-checks"
				if strings.Contains(other, "[]") {
					text = "" // either key may win
				}
				a.want("PUT /v1/agent/"+request, 400, text)
			}
		}
	}
	a.want(`PUT /v1/agent/check/register {"Name":"c","Interval":"1s","TCP":"127.0.0.1:1","Probe":{"Args":`+command+`}}`, 400, "unknown field")
	a.want(`PUT /v1/catalog/register {"Node":"other","Address":"10.0.0.2","Check":{"Name":"c","Definition":{"ScriptArgs":`+command+`}}}`, 200, "")
	a.want("GET /v1/agent/checks", 200, "\n{}")
}

func TestAStoredCommandRunsOnlyWhileAFileHasIt(t *testing.T) {
	t.Parallel()
	for _, flag := range []bool{false, true} {
		cfg, mark := configWithScripts(t), filepath.Join(t.TempDir(), "ran")
		writeScript(t, cfg, "touch "+mark)
		a := start(t, cfg)
		a.await("GET /v1/health/service/db?passing", 200, `"script"`)
		a.want(`PUT /v1/agent/service/register {"Name":"db"}`, 200, "") // the service and its check now outlast the file
		a.stop()
		if err := os.Remove(mark); err != nil {
			t.Fatal(err)
		}
		if cfg.ScriptChecks = flag; !flag {
			if _, err := Open(t.Context(), cfg); err == nil || !strings.Contains(err.Error(), "--enable-local-script-checks") {
				t.Fatalf("got %v, want the name of the flag", err)
			}
		}
		writeScript(t, cfg, "")
		start(t, cfg).await("GET /v1/health/state/critical", 200, "was not run")
		if _, err := os.Stat(mark); err == nil {
			t.Errorf("with the flag %v, the stored command ran", flag)
		}
	}
}

func TestAReloadAndAStopKillACommand(t *testing.T) {
	t.Parallel()
	cfg := configWithScripts(t)
	a := start(t, cfg)
	launch := func() (pid int) {
		file := filepath.Join(t.TempDir(), "pid")
		writeScript(t, cfg, "echo $$ >"+file+"; exec sleep 600")
		a.want("PUT /v1/agent/reload", 200, "")
		testenv.Retry(t, time.Minute, func() (err error) {
			text, _ := os.ReadFile(file)
			pid, err = strconv.Atoi(strings.TrimSpace(string(text)))
			return err
		})
		return pid
	}
	first, second := launch(), launch()
	testenv.Eventually(t, time.Minute, "the reload has killed the first command", func() bool { return syscall.Kill(first, 0) != nil })
	if a.stop(); syscall.Kill(second, 0) == nil {
		t.Error("a command outlives the agent")
	}
}

func TestACommandLineInPlaceOfTheProgramIsExplainedAndHidden(t *testing.T) {
	t.Parallel()
	cfg := configWithScripts(t)
	if err := os.WriteFile(cfg.Services, []byte(`service: {name: db, check: {args: ["no-such-cli -a hunter2 ping"], interval: 1h}}`), 0o600); err != nil {
		t.Fatal(err)
	}

	_, warnings, err := CheckServices(cfg)
	if text := fmt.Sprint(warnings); err != nil || !strings.Contains(text, "one word per item") || strings.Contains(text, "hunter2") {
		t.Errorf("got %q, %v", warnings, err)
	}

	log, err := os.Create(filepath.Join(t.TempDir(), "log"))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = log.Close() })

	cfg.Logger = slog.New(slog.NewTextHandler(log, nil))
	a := start(t, cfg)
	a.await("GET /v1/health/state/critical", 200, "one word per item")
	if a.try("GET /v1/health/state/critical", 200, "hunter2") == nil {
		t.Error("the output shows the arguments")
	}

	logged, _ := os.ReadFile(log.Name())
	if text := string(logged); !strings.Contains(text, "a check in a service file will fail") || strings.Contains(text, "hunter2") {
		t.Errorf("logged:\n%s", text)
	}
}
