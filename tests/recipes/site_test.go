//go:build deploy && linux

package recipes_test

import (
	"cmp"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/lab"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

const (
	ttl     = wire.DefaultTTL
	timeout = time.Minute // of each wait for something that must happen

	subnet      = "10.199.0." // of the lab, in place of the manual's 10.0.0.
	maxMachines = 12
)

var poller = testenv.Poller{Interval: 200 * time.Millisecond}

// A site is the data center of one cell. It has machines, and nothing runs on them at first.
type site struct {
	*testing.T
	files  string     // the directory that the row has prepared
	bin    string     // the directory of the installed rollcall
	nodes  []string   // the host and port of each node's HTTP API
	agents []*agent   // those that an upgrade restarts
	free   []*machine // in the order of their addresses, from 1
}

// A machine has an address, a host name and a directory.
type machine struct {
	*lab.Host
	site *site
}

func newSite(t *testing.T) *site {
	l, err := lab.Open(maxMachines, labDir)
	check(t, err)
	t.Cleanup(l.Close)

	s := &site{T: t, files: os.Getenv(filesVariable), bin: root + "/bin"}
	if release != "" {
		s.bin = root + "/dist/rollcall-" + release
		_, err := os.Stat(s.bin + "/rollcall")
		check(t, err)
	}
	for _, h := range l.Hosts {
		s.free = append(s.free, &machine{h, s})
	}
	return s
}

// newMachine returns a machine on which nothing has run.
func (s *site) newMachine() *machine {
	m := s.free[0]
	s.free = s.free[1:]
	return m
}

// nameNodes makes the nodes known as rollcall.example, and by ROLLCALL_ADDR.
func (s *site) nameNodes(machines ...*machine) {
	hosts := "127.0.0.1 localhost\n"
	for _, m := range machines {
		hosts += m.Addr + " rollcall.example\n"
		s.nodes = append(s.nodes, m.Addr+":7700")
	}
	check(s, unix.Mount(writeFile(s.T, labDir, "hosts", hosts), "/etc/hosts", "", unix.MS_BIND, "")) // in the cell's own namespace
}

// command returns a shell script as a user of the site would run it, in the row's directory.
func (s *site) command(script string, env ...string) *exec.Cmd {
	cmd := localcluster.Command("bash", "-ec", script)
	cmd.Dir = s.files
	cmd.Env = append(cmd.Env, "PATH="+s.bin+":"+os.Getenv("PATH"), "ROLLCALL_ADDR="+strings.Join(s.nodes, ","))
	cmd.Env = append(cmd.Env, env...)
	return cmd
}

// run runs a script on the operator's machine, and returns its output.
func (s *site) run(script string) string {
	s.Helper()
	out, err := s.command(script).CombinedOutput()
	if err != nil {
		s.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

// start starts a program on the machine. The cell shows its log if it fails.
func (m *machine) start(name, command string, env ...string) *localcluster.Process {
	s := m.site
	s.Helper()
	p := &localcluster.Process{Name: name, LogFile: filepath.Join(m.Dir, name+".log"), Launch: m.launch}
	check(s, p.Start(s.command("exec "+command, env...)))

	s.Cleanup(func() {
		if s.Failed() {
			s.Logf("the log of %s at %s ends with\n%s", name, m.Addr, p.LogTail())
		}
		p.Kill()
	})
	return p
}

func (m *machine) launch(cmd *exec.Cmd) error {
	if err := cmp.Or(unix.Unshare(unix.CLONE_NEWUTS), unix.Sethostname([]byte("host-"+m.Name))); err != nil {
		return fmt.Errorf("name the machine: %w", err)
	}
	return m.Launch(cmd)
}

// step logs what happens next, so that the times of failed requests can be understood.
func (s *site) step(format string, args ...any) {
	s.Helper()
	s.Logf("%s %s", timeOfDay(), fmt.Sprintf(format, args...))
}

func timeOfDay() string { return time.Now().Format("15:04:05.000") }
