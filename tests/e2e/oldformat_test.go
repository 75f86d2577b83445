//go:build e2e

package e2e_test

import (
	"encoding/json"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/core"
)

// format4 has three crashed nodes of 21cc0280, and the script that recorded them. n3 lacks acknowledged
// writes, n2 has them all, and n1 also has a grant that it could not commit.
const format4 = "testdata/format4"

func TestCrashedClusterOfFormat4Upgrades(t *testing.T) {
	t.Parallel()
	for _, tc := range []struct {
		name        string
		last        int // the index of the node that starts when the others serve
		uncommitted int // the status of the grant that only n1 has
	}{
		{name: "the longest log returns last", last: 0, uncommitted: 404},
		{name: "the middle log returns last", last: 1, uncommitted: 200},
	} {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			c := unpackFormat4(t)
			last := c[tc.last]

			for _, p := range c.others(last) {
				p.start()
			}
			c.awaitReady(t, time.Minute)
			for _, p := range c.others(last) {
				if got := p.view().RulesLevel; got < core.MinServingRules {
					t.Errorf("%s is ready at rules level %d, want %d or more", p.id, got, core.MinServingRules)
				}
			}
			last.start()
			c.awaitReady(t, time.Minute)

			// This takes longer than the nodes take to compare their digests. One that differs exits.
			eventually(t, 2*time.Minute, "a stored deadline passes", func() bool {
				var job wire.Job
				get(last.endpoint(), wire.PathJobs+"/soon", &job)
				return job.State == wire.JobLate
			})
			eventually(t, time.Minute, "the rules level is the latest", func() bool {
				return last.view().RulesLevel == core.LatestRules
			})

			for _, p := range c {
				checkAcknowledged(t, p)
				if got := insist("GET", p.endpoint(), wire.PathLeases+"/uncommitted", nil, nil); got.status != tc.uncommitted {
					t.Errorf("%s, the uncommitted grant: got %v, want %d", p.id, got, tc.uncommitted)
				}
				if _, got := register(p.endpoint(), "through-"+p.id, wire.Registration{TTLMS: 60_000}); !got.ok() {
					t.Errorf("%s, a new grant: got %v, want success", p.id, got)
				}
			}
			c.same(t)
		})
	}
}

// unpackFormat4 prepares three nodes with the recorded directories.
func unpackFormat4(t *testing.T) cluster {
	t.Helper()
	dir := t.TempDir()
	if out, err := exec.Command("tar", "-xzf", filepath.Join(format4, "nodes.tar.gz"), "-C", dir).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}

	c := newCluster(t, 3, 3)
	for _, p := range c {
		p.dir = filepath.Join(dir, p.id)
	}
	return c
}

// checkAcknowledged compares a node's responses with those of the recorded cluster.
func checkAcknowledged(t *testing.T, p *process) {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(format4, "acknowledged.json"))
	if err != nil {
		t.Fatal(err)
	}
	var recorded map[string]any
	if err := json.Unmarshal(text, &recorded); err != nil {
		t.Fatal(err)
	}

	for path, want := range recorded {
		var got any
		if a := insist("GET", p.endpoint(), path, nil, &got); !a.ok() || !includesJSON(got, want) {
			t.Errorf("%s, %s: %v\n got %v\nwant %v", p.id, path, a, got, want)
		}
	}
}

// includesJSON reports whether got equals want, apart from further fields of its objects.
func includesJSON(got, want any) bool {
	switch want := want.(type) {
	case map[string]any:
		got, ok := got.(map[string]any)
		for name, field := range want {
			ok = ok && includesJSON(got[name], field)
		}
		return ok
	case []any:
		got, ok := got.([]any)
		return ok && slices.EqualFunc(got, want, includesJSON)
	default:
		return got == want
	}
}
