package doctor

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"

	"github.com/hashicorp/raft"

	"github.com/rollcall/rollcall/raftstore"
	"github.com/rollcall/rollcall/raftstore/datadir"
)

func TestDamagedFilesAreNamed(t *testing.T) {
	for pattern, cure := range map[string]string{"state.db": "empty one", "snapshots/*/state.bin": "cluster recover"} {
		synctest.Test(t, func(t *testing.T) {
			must := func(err error) {
				t.Helper()
				if err != nil {
					t.Fatal(err)
				}
			}
			dir := t.TempDir()
			d, err := datadir.Open(dir, "the-node")
			must(err)
			_, transport := raft.NewInmemTransport("a")
			s, err := raftstore.Open(raftstore.Config{Dir: d, Transport: transport})
			must(err)
			must(s.Bootstrap("a"))
			<-s.Leadership()
			must(s.AwaitIndex(t.Context(), 2))
			must(s.Snapshot())
			must(s.Close())
			if found := checkFiles(dir); len(found) != 1 || found[0].Verdict != verdictOK {
				t.Fatalf("before the damage: %v", found)
			}

			files, err := filepath.Glob(filepath.Join(dir, pattern))
			must(err)
			content, err := os.ReadFile(files[0])
			must(err)
			must(os.WriteFile(files[0], bytes.ReplaceAll(content, []byte("the-node"), []byte("the-nodE")), 0o600))
			name, _, _ := strings.Cut(pattern, "/")
			found := checkFiles(dir)
			if len(found) != 1 || found[0].Verdict != verdictFail || !strings.Contains(found[0].Found, name) || !strings.Contains(found[0].Do, cure) {
				t.Errorf("damaged %s: %v", pattern, found)
			}
		})
	}
}
