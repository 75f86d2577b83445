//go:build linux

package main

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/internal/cli"
)

func TestEachCommandHasARowOrAReason(t *testing.T) {
	root := cli.NewRoot("test")
	hasRow := map[*cobra.Command]bool{}
	for _, r := range commandRows {
		cmd, _, err := root.Find(strings.Fields(r.line))
		if err != nil || cmd == root {
			t.Errorf("the row %q: got no command (%v), want one", r.name, err)
		}
		hasRow[cmd] = true
	}

	hasReason := map[*cobra.Command]bool{}
	for name := range unmeasured {
		cmd, rest, _ := root.Find(strings.Fields(name))
		if len(rest) > 0 || hasRow[cmd] {
			t.Errorf("got a reason for %q, want reasons only for commands without a row", name)
		}
		hasReason[cmd] = true
	}

	var check func(parent *cobra.Command)
	check = func(parent *cobra.Command) {
		for _, cmd := range parent.Commands() {
			if hasReason[cmd] || cmd.Hidden {
				continue
			}
			if !hasRow[cmd] && !cmd.HasSubCommands() {
				t.Errorf("%s: got neither a row nor a reason, want one of them in rows.go", cmd.CommandPath())
			}
			check(cmd)
		}
	}
	check(root)
}

func TestPageGetsCostlyCommandsAndAllClients(t *testing.T) {
	costing := func(r row, small, large time.Duration) result {
		const ms = time.Millisecond
		return result{row: r, costs: []cost{
			{caller: small * ms, nodes: small * ms, wall: 3 * small * ms},
			{caller: large * ms, nodes: large * ms, wall: 3 * large * ms},
		}}
	}
	results := []result{
		costing(row{name: "version"}, 5, 5),
		costing(row{name: "alive"}, 10, 90),
		costing(row{client: "Go", call: "send"}, 1, 10),
		costing(row{client: "Python", call: "send"}, 2, 10),
		costing(row{client: "JS", call: "send"}, 1, 20),
	}

	path := filepath.Join(t.TempDir(), "page.md")
	if err := os.WriteFile(path, []byte("before\n"+beginMarker+"old\n"+endMarker+"\nafter\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	if err := rewritePage(path, results); err != nil {
		t.Fatal(err)
	}

	const want = `before
<!-- breadth:begin -->
| command | small | large | ratio |
| --- | --- | --- | --- |
| ` + "`alive`" + ` | 10+10 (30) | 90+90 (270) | 9.0 |
| the median of 1 cheaper ones | 5+5 (15) | 5+5 (15) | 1.0 |

| call, large; ratio | Go | Python | JavaScript |
| --- | --- | --- | --- |
| send | 10+10 (30); 10.0 | 10+10 (30); 5.0 | 20+20 (60); 20.0 |
<!-- breadth:end -->
after
`
	if got, _ := os.ReadFile(path); string(got) != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
}
