//go:build deploy && linux

// Package recipes_test runs the manual's recipes for servers through deploys, crashes and outages.
//
// The table has a row for each recipe, taken from the manual's text, and a cell for each event. A cell
// runs in a process and a network of its own (see site), so that it needs no other ports or names than
// the manual's. It needs root. Without FULL=1, only the quick cells run, unless -run names a row.
//
// The cells from_RELEASE take the recipe from that release's manual, set it up with that release's
// program and clients, and upgrade it. ROLLCALL_UPGRADE_FROM names the release, and make test-recipes sets it.
package recipes_test

import (
	"context"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"github.com/rollcall/rollcall/internal/tools/clustertest"
	"github.com/rollcall/rollcall/internal/tools/lab"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

var table = []row{runRow, composeRow, maintenanceRow, agentRow, goRow, nodeRow, gunicornRow, gunicornHookRow, uvicornRow}

// A row is one recipe of the manual.
type row struct {
	name string
	// prepare writes the files that all cells share, such as the recipe and the application, into dir.
	prepare func(t *testing.T, dir string)
	cells   []cell
}

// A cell is an event, and what is right after it.
type cell struct {
	name  string
	quick bool // it runs in CI
	run   func(*site)
	from  string // the release that the cell upgrades from, if any
}

// filesVariable is set in the process of a cell, to the directory of the row's files.
const filesVariable = "RECIPE_FILES"

var (
	root, _ = filepath.Abs("../..")
	labDir  string // in the process of a cell
	release string // in the process of a cell that upgrades

	// checkout has the manual and the clients. In a cell that upgrades, they are the release's.
	checkout = root
)

func TestMain(m *testing.M) {
	if os.Getenv(filesVariable) == "" {
		os.Exit(m.Run())
	}

	code, err := lab.RunIsolated(func(_ context.Context, dir string) int {
		labDir = dir
		return m.Run()
	})
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
	}
	os.Exit(code)
}

func TestRecipes(t *testing.T) {
	testenv.NeedRoot(t)
	testenv.NeedPrograms(t, "ip", "iptables", "haproxy", "nginx", "traefik", "openssl")
	all := testenv.Full() || strings.Contains(flag.Lookup("test.run").Value.String(), "/")

	for _, r := range table {
		dir := t.TempDir()
		var prepared sync.Once
		for _, c := range r.cells {
			if !c.quick && !all {
				continue
			}
			t.Run(r.name+"/"+c.name, func(t *testing.T) {
				if labDir != "" {
					if c.from != "" {
						release = c.from
						checkout = clustertest.Checkout(t, root, release)
						r.prepare(t, os.Getenv(filesVariable))
					}
					c.run(newSite(t))
					return
				}

				t.Parallel()
				if c.from != "" {
					runInOwnProcess(t, t.TempDir())
					return
				}
				prepared.Do(func() { r.prepare(t, dir) })
				runInOwnProcess(t, dir)
			})
		}
	}
}

// runInOwnProcess runs the current subtest again, in a process that TestMain isolates.
func runInOwnProcess(t *testing.T, files string) {
	cmd := exec.Command(os.Args[0], "-test.v", "-test.timeout=10m", "-test.run=^"+strings.ReplaceAll(t.Name(), "/", "$/^")+"$")
	cmd.Env = append(os.Environ(), filesVariable+"="+files)
	out, err := cmd.CombinedOutput()

	t.Logf("%s", out)
	if err == nil && strings.Contains(string(out), "--- SKIP: "+t.Name()) {
		t.SkipNow()
	}
	if err != nil || !strings.Contains(string(out), "--- PASS: "+t.Name()) {
		t.Errorf("the cell did not pass: %v", err)
	}
}

func check(t testing.TB, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
