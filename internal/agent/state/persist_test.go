package state

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"reflect"
	"runtime"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/catalog"
)

// fixture returns a copy of a directory in format 1, which was saved when a bubble begins.
func fixture(t *testing.T) string {
	dir := t.TempDir()
	if err := os.CopyFS(dir, os.DirFS("testdata/format1")); err != nil {
		t.Fatal(err)
	}
	return dir
}

func TestFormat1Opens(t *testing.T) {
	inBubble(t, fixture(t), func(b *bench) {
		want := &catalog.Record{
			OnNode: "n1", FromFile: true,
			Service: &catalog.Service{ID: "a", Service: "web", Tags: []string{"v1"}, Port: 80, Weights: catalog.DefaultWeights},
			Checks: []catalog.Check{
				{ID: "ttl", Status: "warning", Type: "ttl", Output: "busy", TTL: time.Minute, DeregisterAfter: time.Hour},
				{ID: "tcp", Status: "passing", Type: "tcp", Output: "TCP connect 192.0.2.1:80: Success", Interval: time.Minute, Probe: &catalog.Probe{TCP: "192.0.2.1:80"}},
				{ID: "_service_maintenance:a", Status: "critical", Type: "maintenance", Notes: "why"},
			},
		}
		records := b.Snapshot().Records
		if !reflect.DeepEqual(records[b.key("a")], want) || records[b.key("")].Node.ID != "11111111-2222-3333-4444-555555555555" {
			t.Errorf("got %s", encode(records))
		}
		// The node's file has the check "tcp", too, as after a crash during a move.
		if checks := records[b.key("")].Checks; len(checks) > 0 {
			t.Errorf("the node has %+v", checks)
		}
		sleep(29 * time.Second)
		b.expect("ttl", "warning")
		sleep(time.Second)
		b.expect("ttl", "critical")
	})
}

func TestRestartKeepsWhatIsLeftOfATTL(t *testing.T) {
	for name, end := range map[string]func(*bench){"killed": (*bench).kill, "closed": func(b *bench) { b.must(b.Close()) }} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, t.TempDir(), func(b *bench) {
				b.must(b.register("a", ttlCheck("long", 30*time.Second), ttlCheck("short", 10*time.Second), ttlCheck("failed", time.Hour)))
				b.must(b.register("gone"))
				b.maintain("a")
				b.update(b.key("gone"), func(e *catalog.Edit) { e.Record = nil })
				for range 10 {
					for _, id := range []string{"long", "short", "failed"} {
						b.report(id, "passing", "fine")
					}
					sleep(5 * time.Second)
				}
				b.report("failed", "critical", "")
				end(b)
				sleep(10 * time.Second)
				b.open()
				b.expect("long", "passing", "short", "critical", "failed", "critical", "_service_maintenance:a", "critical")
				if b.public("long").Output != "fine" || b.Stats().Services != 1 {
					t.Errorf("got %s", encode(b.Published().Records))
				}
				sleep(14 * time.Second)
				b.expect("long", "passing")
				sleep(time.Second)
				b.expect("long", "critical")
			})
		})
	}
}

func TestRestartProbesBeforeItPublishes(t *testing.T) {
	inBubble(t, t.TempDir(), func(b *bench) {
		died := httpCheck("died", "81")
		died.Probe.FailuresBeforeCritical = 5
		b.must(b.register("a", httpCheck("healthy", "80"), died, httpCheck("hangs", "82")))
		sleep(time.Minute)
		b.expect("healthy", "passing", "died", "passing", "hangs", "passing")
		b.kill()
		b.setTarget("81", "refuse")
		b.setTarget("82", "hang")
		for _, takes := range []time.Duration{confirmWithin, 0} { // the second time, "hangs" is known to be critical
			began := time.Now()
			b.open()
			b.expect("healthy", "passing", "died", "critical", "hangs", "critical")
			if time.Since(began) != takes || !strings.Contains(b.public("healthy").Output, "200") {
				t.Errorf("Open took %v: %+v", time.Since(began), b.public("healthy"))
			}
			b.must(b.Close())
		}
	})
}

func TestBriefStopChangesNoStatus(t *testing.T) {
	inBubble(t, t.TempDir(), func(b *bench) {
		b.must(b.register("a", httpCheck("slow", "80"), httpCheck("died", "81"), ttlCheck("due", time.Second)))
		sleep(time.Minute)
		b.report("due", "passing", "")
		b.must(b.Close())
		b.setTarget("80", "hang")
		b.setTarget("81", "refuse")
		began := time.Now()
		if b.open(); time.Since(began) != briefConfirm {
			t.Errorf("Open took %v", time.Since(began))
		}
		sleep(time.Second)
		b.expect("slow", "passing", "died", "critical", "due", "passing")
		sleep(10 * time.Second)
		b.expect("slow", "critical", "due", "critical")
	})
}

// files returns the files of a directory, which have to be private.
func (b *bench) files() map[string]fs.FileInfo {
	files := make(map[string]fs.FileInfo)
	b.must(filepath.Walk(b.config.Dir, func(path string, info fs.FileInfo, err error) error {
		if files[path] = info; err == nil && info.Mode().Perm()&0o077 != 0 && runtime.GOOS != "windows" {
			b.t.Errorf("%s has the mode %v", path, info.Mode())
		}
		return err
	}))
	return files
}

func TestPassesAndProbesWriteNoRecord(t *testing.T) {
	inBubble(t, filepath.Join(t.TempDir(), "new"), func(b *bench) {
		b.must(b.register("a", ttlCheck("t", time.Hour), httpCheck("h", "80")))
		b.report("t", "passing", "")
		sleep(time.Minute)
		before := b.files()
		expectSame := func(but ...string) {
			t.Helper()
			for path, info := range b.files() {
				if !info.IsDir() && !strings.Contains(strings.Join(but, " "), info.Name()) && !info.ModTime().Equal(before[path].ModTime()) {
					t.Errorf("%s was written", path)
				}
			}
		}
		for range 59 {
			b.report("t", "passing", "")
			b.must(b.register("a", ttlCheck("t", time.Hour)))
			sleep(time.Second)
		}
		expectSame()
		b.report("t", "critical", "")
		sleep(time.Minute)
		expectSame(statesName)
	})
}

func TestChangedNameAndAddress(t *testing.T) {
	inBubble(t, fixture(t), func(b *bench) {
		restart := func(name, address string) *catalog.Node {
			b.must(b.Close())
			b.config.Node, b.config.Address = name, address
			b.open()
			records := b.Published().Records
			if len(records) != 2 || records[b.key("a")].OnNode != name || records[b.key("")].Node.Address != address {
				t.Fatalf("got %s", encode(records))
			}
			return records[b.key("")].Node
		}
		first, moved, renamed, again := restart("n1", "192.0.2.1"), restart("n1", "2001:db8::1"), restart("n2", "host"), restart("n2", "host")
		if moved.ID != first.ID || renamed.ID == first.ID || again.ID != renamed.ID || moved.TaggedAddresses["lan_ipv6"] == "" {
			t.Errorf("got %+v, %+v, %+v, %+v", first, moved, renamed, again)
		}
		b.update(b.key("a"), func(e *catalog.Edit) { e.Record = nil })
		b.kill()
		if b.open(); b.Stats().Services != 0 {
			t.Error("the service came back")
		}
	})
}

func TestDamagedFiles(t *testing.T) {
	for _, c := range []struct{ name, content, logged, status string }{
		{"records/b.json", `{"Format":1,"Rec`, "b.json.damaged", "warning"},
		{"records/b.json", `{"Format":1,"Record":{}}`, "b.json.damaged", "warning"},
		{"records/b.json", `{"Format":1,"Record":{"Service":{"ID":"b"},"Checks":[{"Probe":{}}]}}`, "b.json.damaged", "warning"},
		{"records/b.json", `{"Format":1,"Serial":9,"Record":{"Service":{"ID":"a"}}}`, "b.json.damaged", "warning"},
		{"records/.b.json.123.part", `{`, "", "warning"},
		{statesName, "", "cannot use the saved states", "critical"},
		{statesName, `{"Format":1,"Saved":"2001-01-01T00:00:00Z","Checks":{"ttl":{"Status":"passing","Left":9000000000}}}`, "set back", "critical"},
	} {
		dir := fixture(t)
		if err := os.WriteFile(filepath.Join(dir, c.name), []byte(c.content), 0o600); err != nil {
			t.Fatal(err)
		}
		inBubble(t, dir, func(b *bench) {
			b.expect("ttl", c.status, "tcp", "passing")
			b.must(b.Close())
			kept, _ := os.ReadFile(filepath.Join(dir, c.name+damagedEnd))
			if !strings.Contains(b.log.String(), c.logged) || strings.HasSuffix(c.logged, damagedEnd) && string(kept) != c.content {
				t.Errorf("%s: kept %q, and logged %s", c.content, kept, &b.log)
			}
		})
	}
}

func TestOpenRefuses(t *testing.T) {
	inBubble(t, t.TempDir(), func(b *bench) {
		expectError := func(text string) {
			t.Helper()
			if _, err := Open(b.config); err == nil || !strings.Contains(err.Error(), text) {
				t.Errorf("got %v, want %q", err, text)
			}
		}
		if runtime.GOOS != "windows" {
			expectError("another process")
		}
		b.must(b.Close())
		newer := filepath.Join(b.config.Dir, recordsDir, "b.json")
		b.must(os.WriteFile(newer, []byte(`{"Format":2,"Serial":"other"}`), 0o600))
		expectError("newer version")
		expectError("newer version") // it has released the lock
		b.config.Dir = newer
		expectError("--data-dir")
	})
}

func TestFailingDiskRefusesOnlyRegistrations(t *testing.T) {
	inBubble(t, t.TempDir(), func(b *bench) {
		b.must(b.register("a", ttlCheck("c", time.Hour)))
		b.report("c", "passing", "")
		sleep(time.Minute)
		records, states := filepath.Join(b.config.Dir, recordsDir), filepath.Join(b.config.Dir, statesName)
		b.must(errors.Join(os.Rename(records, records+".away"), os.Mkdir(states+".new", 0o700)))

		if err := b.register("b"); err == nil || !strings.Contains(err.Error(), "free some space") || b.Stats().Services != 1 {
			t.Errorf("got %v", err)
		}
		b.must(b.register("a", ttlCheck("c", time.Hour))) // it is on disk already
		b.report("c", "critical", "")
		b.maintain("a")
		b.expect("c", "critical", "_service_maintenance:a", "critical")
		sleep(time.Minute / 2)
		if _, err := os.Stat(states); err == nil {
			t.Error("the disk still says that the check passes")
		}

		b.must(errors.Join(os.Rename(records+".away", records), os.Remove(states+".new")))
		sleep(saveAgainAfter)
		b.kill()
		if n := strings.Count(b.log.String(), "cannot write"); n != 1 {
			t.Errorf("logged %s", &b.log)
		}
		b.open()
		b.expect("c", "critical", "_service_maintenance:a", "critical")
	})
}

func TestRefusedPutLeavesNothingOnDisk(t *testing.T) {
	inBubble(t, t.TempDir(), func(b *bench) {
		b.must(b.register("a", ttlCheck("c", time.Hour)))
		calls := 0
		err := b.Put(t.Context(), b.key("a"), func(e *catalog.Edit) error {
			if calls++; calls > 1 {
				return context.Canceled
			}
			e.Record.Service.Port = 1
			b.report("c", "passing", "") // a conflict, which Put notices after it has written
			return nil
		})
		b.kill()
		if b.open(); err != context.Canceled || b.Snapshot().Records[b.key("a")].Service.Port != 0 {
			t.Errorf("got %v and %s", err, encode(b.Snapshot().Records))
		}
	})
}
