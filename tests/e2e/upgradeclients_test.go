//go:build e2e

package e2e_test

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/clustertest"
)

// clerk registers one id after the other, each once however often it has to ask, and
// lets every third leave.
type clerk struct {
	endpoints []string
	asked     int

	epochs map[string]uint64 // of those acknowledged
	left   map[string]bool
	wrong  []string
}

const clerkService = "clerk"

func (k *clerk) work(ctx context.Context) {
	for i := 0; ctx.Err() == nil; i++ {
		id := fmt.Sprint("clerk-", i)
		g, ok := k.register(id)
		if !ok {
			continue
		}
		k.epochs[id] = g.Epoch
		if i%3 == 0 {
			path := fmt.Sprintf("%s/%s?epoch=%d", wire.PathLeases, id, g.Epoch)
			k.left[id] = k.insist(func(endpoint string) answer { return ask("DELETE", endpoint, path, nil, nil, time.Second) })
		}
		pass(ctx, 20*time.Millisecond)
	}
}

func (k *clerk) register(id string) (g wire.Grant, ok bool) {
	once := http.Header{"Idempotency-Key": {"key-" + id}, "If-None-Match": {"*"}}
	ok = k.insist(func(endpoint string) (a answer) {
		g, a = registerOnce(endpoint, id, once, wire.Registration{Service: clerkService, TTLMS: 600_000}, time.Second)
		return a
	})
	return g, ok
}

// insist asks one node after the other until one responds.
func (k *clerk) insist(ask func(endpoint string) answer) bool {
	for began := time.Now(); time.Since(began) < patience; {
		k.asked++
		a := ask(k.endpoints[k.asked%len(k.endpoints)])
		if a.ok() {
			return true
		}
		if a.status != 0 && a.status != 503 {
			k.wrong = append(k.wrong, a.String())
			return false
		}
		pass(context.Background(), 20*time.Millisecond)
	}
	k.wrong = append(k.wrong, "no response within "+patience.String())
	return false
}

// check wants every acknowledged grant on every node and in every watch, each event
// once.
func (k *clerk) check(t *testing.T, c cluster, watchers []*viewer) {
	t.Helper()
	for _, w := range k.wrong {
		t.Errorf("the clerk was told: %s", w)
	}
	want := make(map[string]int)
	for id, epoch := range k.epochs {
		want[id] = 1
		if k.left[id] {
			want[id] = 2
		}
		var lease wire.Lease
		a := get(c[int(epoch)%len(c)].endpoint(), wire.PathLeases+"/"+id+"?consistency=linearizable", &lease)
		if !a.ok() || k.left[id] != (lease.Certificate != nil) || lease.Certificate == nil && lease.Epoch != epoch {
			t.Errorf("%s, epoch %d, left %v: %s %+v", id, epoch, k.left[id], a, lease)
		}
	}
	for i, v := range watchers {
		eventually(t, 20*time.Second, fmt.Sprintf("watcher %d has seen all", i), func() bool { return sum(v.seen()) >= sum(want) })
		for id, n := range v.seen() {
			if n != want[id] {
				t.Errorf("watcher %d heard of %s %d times, want %d", i, id, n, want[id])
			}
		}
		for _, complaint := range v.wrong {
			t.Errorf("watcher %d: %s", i, complaint)
		}
	}
}

func sum(counts map[string]int) (n int) {
	for _, one := range counts {
		n += one
	}
	return n
}

// sdkClients is a process of testdata/sdkclients, which has the Go client of the last release.
type sdkClients struct {
	process    *localcluster.Process
	reportFile string
}

// sdkReport is the file that testdata/sdkclients writes when it is stopped.
type sdkReport struct {
	Sent    map[int]uint64 // the offset of each acknowledged message, by its number
	Handled map[int]int    // how often each message was handled
	Errors  []string
}

// startSDKClients returns when the program holds its leases.
func startSDKClients(t *testing.T, program string, endpoints []string) *sdkClients {
	t.Helper()
	s := &sdkClients{reportFile: filepath.Join(t.TempDir(), "report.json")}
	cmd := localcluster.Command(program, append([]string{s.reportFile}, endpoints...)...)
	s.process = clustertest.StartProcess(t, "sdkclients", cmd)

	clustertest.Await(t, time.Minute, func(context.Context) error {
		if !strings.Contains(s.process.LogTail(), "registered all leases") {
			return errors.New("the clients have not registered all leases")
		}
		return nil
	}, s.process)
	return s
}

// check stops the clients. It wants their first leases, and every acknowledged message handled or
// still in the mailbox. A message may be handled again if its ack was lost, but not often.
func (s *sdkClients) check(t *testing.T, c cluster) {
	t.Helper()
	report := s.stop(t)
	for _, text := range report.Errors {
		t.Errorf("the Go client: %s", text)
	}

	waiting := make(map[int]bool)
	for _, m := range read(t, c[0].endpoint(), "exchange") {
		var n int
		if err := json.Unmarshal(m.Body, &n); err != nil {
			t.Fatal(err)
		}
		waiting[n] = true
	}

	again := 0
	for n, offset := range report.Sent {
		if report.Handled[n] == 0 && !waiting[n] {
			t.Errorf("message %d at offset %d was acknowledged and is lost", n, offset)
		}
		again += max(report.Handled[n]-1, 0)
	}
	if len(report.Handled) == 0 || again > len(report.Sent)/2 {
		t.Errorf("%d messages were handled, %d of them more than once", len(report.Handled), again)
	}
	t.Logf("%d messages, %d handled", len(report.Sent), len(report.Handled))
}

func (s *sdkClients) stop(t *testing.T) (report sdkReport) {
	t.Helper()
	if code := s.process.Stop(time.Minute); code != 0 {
		t.Fatalf("the clients ended with the exit code %d, want 0", code)
	}

	text, err := os.ReadFile(s.reportFile)
	if err != nil {
		t.Fatal(err)
	}
	if err := json.Unmarshal(text, &report); err != nil {
		t.Fatal(err)
	}
	return report
}
