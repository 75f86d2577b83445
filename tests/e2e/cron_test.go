//go:build e2e

package e2e_test

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

// cronGuide runs the lines of docs/guides/cron.md, with its addresses and paths replaced.
type cronGuide struct {
	*testing.T
	nodes cluster
	dir   string
	env   []string
	lines map[string]bool // true once it was used

	mu     sync.Mutex
	alerts string
}

var (
	codeBlock  = regexp.MustCompile("(?s)```(\\w*)\n(.*?)\n```")
	timeFields = regexp.MustCompile(`(?m)^(@\w+ |(\S+ ){5})`)
)

func newCronGuide(t *testing.T) *cronGuide {
	g := &cronGuide{T: t, dir: t.TempDir(), lines: map[string]bool{}, nodes: newCluster(t, 1, 1)}
	page, err := os.ReadFile("../../docs/guides/cron.md")
	if err != nil {
		t.Fatal(err)
	}
	for _, block := range codeBlock.FindAllStringSubmatch(string(page), -1) {
		switch text := block[2]; block[1] {
		case "crontab":
			text, _, _ = strings.Cut(timeFields.ReplaceAllString(text, ""), "%") // as cron does
			fallthrough
		case "sh":
			for line := range strings.SplitSeq(text, "\n") {
				g.lines[line] = false
			}
		case "go", "python": // package guides runs them
		default:
			g.lines[text] = false
		}
	}
	receiver := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var m struct{ Title, Text string }
		_ = json.NewDecoder(r.Body).Decode(&m)
		g.mu.Lock()
		defer g.mu.Unlock()
		g.alerts += m.Title + "\n" + m.Text + "\n"
	}))
	t.Cleanup(receiver.Close)
	g.nodes[0].args = append(g.nodes[0].args, "--notify", "webhook="+receiver.URL)
	g.nodes[0].start()
	g.nodes.awaitReady(t, 30*time.Second)
	g.nodes.awaitRules(t)
	writePrivateFile(t, g.dir+"/job.sh", "#!/bin/sh\necho >>ran; echo no space left on device; exit 3")
	g.sh(0, "chmod +x job.sh")
	return g
}

// line returns the line or block of the guide that has a text.
func (g *cronGuide) line(with string) string {
	for line := range g.lines {
		if strings.Contains(line, with) {
			g.lines[line] = true
			return strings.NewReplacer("127.0.0.1:7700", g.nodes[0].http, "n1:7700", g.nodes[0].http, "/opt", g.dir, "/etc/rollcall", g.dir).Replace(line)
		}
	}
	g.Fatalf("the guide has no line with %q", with)
	return ""
}

func (g *cronGuide) command(line string) *exec.Cmd {
	cmd := exec.CommandContext(g.Context(), "sh", "-c", line)
	cmd.Dir, cmd.Env = g.dir, append([]string{
		"PATH=" + filepath.Dir(rollcall) + ":" + os.Getenv("PATH"), "HOME=" + g.dir, "ROLLCALL_ADDR=" + g.nodes[0].endpoint(),
	}, g.env...)
	return cmd
}

func (g *cronGuide) sh(code int, line string) string {
	g.Helper()
	var stderr strings.Builder
	cmd := g.command(line)
	cmd.Stderr = &stderr
	out, _ := cmd.Output()
	if cmd.ProcessState.ExitCode() != code {
		g.Fatalf("%s: %v, want %d\n%s%s", line, cmd.ProcessState, code, out, &stderr)
	}
	return strings.TrimSpace(string(out))
}

// gives runs a line, and matches the job's state, timing and runs.
func (g *cronGuide) gives(line string, code int, id, pattern string) {
	g.Helper()
	g.sh(code, line)
	var j wire.Job
	a := get(g.nodes[0].endpoint(), wire.PathJobs+"/"+id, &j)
	got := fmt.Sprintf("%d %s %v", a.status, j.State, j.Timing)
	for _, r := range j.Runs {
		got += fmt.Sprintf(" [%s %s, timed %v: %s]", r.Result, r.Reason, r.DurationMS > 0, strings.TrimSpace(r.Output))
	}
	if !regexp.MustCompile("(?s)" + pattern).MatchString(got) {
		g.Errorf("%s\n got %s\nwant %s", line, got, pattern)
	}
}

func (g *cronGuide) awaitAlert(pattern string) {
	eventually(g.T, 90*time.Second, "one alert like "+pattern, func() bool {
		g.mu.Lock()
		defer g.mu.Unlock()
		return len(regexp.MustCompile(pattern).FindAllString(g.alerts, -1)) == 1
	})
}

func TestCronGuide(t *testing.T) {
	testenv.NeedPrograms(t, "curl", "borgmatic", "systemd-analyze")
	t.Parallel()
	g := newCronGuide(t)
	const failedRun = `\} \[failed exit code 3, timed true: no space left on device`
	g.gives(g.line("ping backup --schedule"), 3, "backup", `failed \{30 2 \* \* 1-5 \S+ 0 600000 7200000`+failedRun)
	g.awaitAlert(regexp.MustCompile(`2027.* UTC|db1|11m7s`).ReplaceAllString(g.line("rollcall critical: job backup has failed"), ".+"))
	g.sh(0, g.line("jobs show")+" | grep 'no space'")
	g.sh(0, "rollcall jobs | grep 'backup *failed'")
	g.lines["rollcall jobs"] = true

	g.runOnThreeMachines()
	g.gives(g.line("--await-retry"), 3, "import", `waiting \{@daily .*\[failed exit code 3`)
	g.runAfterSystemdService()
	g.gives(g.line("leases/report/ping"), 0, "report", `failed \{0 3 \* \* \* Europe/Berlin .*exit code 3`)
	g.sh(0, `rollcall why report -o json | grep "rollcall_host.: *.$(uname -n)"`)
	g.gives(g.line("ping cleanup"), 3, "cleanup", `failed \{ +93600000 .*exit code 3, timed true: \]$`)
	g.gives(g.line("expect job"), 0, "nas", `waiting \{0 1 \* \* \* Europe/Berlin 0 3600000 14400000\}$`)
	g.gives(g.line("jobs pause"), 0, "nas", "paused")
	g.gives(g.line("jobs resume"), 0, "nas", "waiting")
	g.gives(g.line("jobs retire"), 0, "cleanup", "^404")

	key := g.sh(0, g.line("ping-key create")+"; echo $KEY")
	g.env = []string{"KEY=" + key}
	g.gives(g.line("$KEY/nas"), 0, "nas", `ok \{0 1 .*\[ok`)
	if line := g.line("runitor"); g.command("command -v runitor").Run() == nil {
		g.gives(line, 3, "db-dump", failedRun)
	} else {
		t.Run("runitor", func(t *testing.T) { testenv.Unavailable(t, "runitor, which neither Debian nor conda-forge has") })
	}
	hook := strings.NewReplacer("KEY", key, "\n", "\n  ").Replace(g.line("ping_url"))
	writePrivateFile(t, g.dir+"/borg.yaml", "location:\n  source_directories: [job.sh]\n  repositories: [repo]\nhooks:\n  "+hook)
	const borgmatic = "borgmatic -c borg.yaml --monitoring-verbosity 2 create"
	g.gives(borgmatic, 1, "borg", `\} \[failed , timed true: .*does not exist`)
	g.gives("borg init -e none repo && "+borgmatic, 0, "borg", `\} \[ok , timed true: .*/ping/\[ping key\]/borg`)
	if strings.Contains(g.nodes[0].log(), key) {
		t.Error("the key is in the log")
	}

	secret := newSecret(t)
	g.nodes, g.env = startSecured(t, 1, secret), []string{"ROLLCALL_TOKEN=" + secret.adminToken}
	g.nodes.awaitRules(t)
	writePrivateFile(t, g.dir+"/ca.pem", secret.caPEM)
	writePrivateFile(t, g.dir+"/backup.header", "Authorization: Bearer "+g.sh(0, g.line("token create")))
	g.gives(g.line("--cacert"), 0, "backup", "failed exit code 3")

	for line, used := range g.lines {
		if !used {
			t.Errorf("no test runs %s", line)
		}
	}
}

// runOnThreeMachines starts the line for several machines while the node restarts.
func (g *cronGuide) runOnThreeMachines() {
	line := g.line("--once")
	if time.Now().UTC().Hour() < 6 { // the next run must be hours away
		line = strings.Replace(line, "UTC", "Asia/Tokyo", 1)
	}
	g.sh(0, "rm ran")
	g.nodes[0].kill()
	machines := g.command("for i in 1 2 3; do (" + line + " 2>&1; echo exit $?) & done | sort")
	var out strings.Builder
	machines.Stdout = &out
	if err := machines.Start(); err != nil {
		g.Fatal(err)
	}
	pass(g.Context(), time.Second)
	g.nodes[0].start()
	if err := machines.Wait(); err != nil || out.String() != "exit 0\nexit 0\nexit 3\nno space left on device\n" {
		g.Fatalf("%v: %s", err, &out)
	}
	g.gives(line+" && test $(wc -l <ran) = 1", 0, "invoices", `\} \[failed exit code 3, timed true: \]$`)
	g.awaitAlert("invoices failed at")
}

// runAfterSystemdService checks the unit, and runs its ExecStopPost with the variables that systemd sets.
func (g *cronGuide) runAfterSystemdService() {
	unit := g.line("ExecStopPost")
	writePrivateFile(g.T, g.dir+"/sync.service", unit)
	if out := g.sh(0, "systemd-analyze verify ./sync.service 2>&1"); strings.Contains(out, "ExecStopPost") {
		g.Error(out)
	}
	_, line, _ := strings.Cut(strings.ReplaceAll(unit, "$$", "$"), "ExecStopPost=-")
	g.gives("SERVICE_RESULT=success EXIT_STATUS=0 "+line, 0, "sync", `ok \{Mon..Fri 02:30 `)
	g.gives("SERVICE_RESULT=timeout EXIT_STATUS=TERM "+line, 0, "sync", `\} \[failed killed by signal 15 \(SIGTERM\): timeout`)
	g.gives("SERVICE_RESULT=resources "+line, 0, "sync", `\} \[failed exit code 1: resources`)
	g.sh(2, "rollcall ping sync --exit ''")
	g.sh(2, "rollcall ping sync --exit killed")
}

// Like the image, the node's root directory has nothing but the binary.
func TestScheduleNeedsNoZoneFiles(t *testing.T) {
	testenv.NeedRoot(t)
	t.Parallel()
	root := t.TempDir()
	if _, err := run(".", "cp", rollcall, root); err != nil {
		t.Fatal(err)
	}
	c := clustertest.New(t, localcluster.Config{Binary: "/rollcall", Size: 1})
	c.Nodes[0].DataDir = "/data"
	c.Nodes[0].Launch = func(cmd *exec.Cmd) error {
		cmd.Dir, cmd.SysProcAttr = "/", &syscall.SysProcAttr{Chroot: root, Pdeathsig: syscall.SIGKILL}
		return cmd.Start()
	}
	c.Start()
	var j wire.Job
	eventually(t, 30*time.Second, "the schedule is accepted", func() bool {
		return ask("POST", c.Endpoints()[0], wire.PathJobs+"/backup/runs?schedule=@daily&tz=Asia/Kathmandu", nil, &j, time.Second).ok()
	})
	if due := j.DueAt.Time().Format(time.TimeOnly); due != "18:15:00" {
		t.Errorf("midnight in Kathmandu is due at %s UTC", due)
	}
}
