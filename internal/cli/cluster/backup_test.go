package cluster

import (
	"bytes"
	"context"
	"encoding/binary"
	"hash/crc32"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/lib/backoff"
)

const futureContent = "records of an unknown kind"

// futureBackup wraps a header in the envelope that all formats share.
func futureBackup(header []byte) []byte {
	be, table := binary.BigEndian, crc32.MakeTable(crc32.Castagnoli)
	magic, content := []byte("ROLLSNAP"), []byte(futureContent)
	return slices.Concat(magic, be.AppendUint32(nil, uint32(len(header)+4)),
		be.AppendUint32(header, crc32.Checksum(slices.Concat(magic, header), table)),
		be.AppendUint32(content, crc32.Checksum(content, table)))
}

func TestBackupOfANewerClusterIsSavedIfIntact(t *testing.T) {
	for name, header := range map[string][]byte{
		"format": {200, 1, 2, 3},
		// Format 4; position and length; no cluster id; rules level 200; no node; time and counts.
		"rules level": slices.Concat([]byte{4}, make([]byte, 24), []byte{0}, []byte{0, 0, 0, 200}, []byte{0}, bytes.Repeat([]byte{0, 0, 0, 0, 0, 0, 0, 7}, 4)),
	} {
		t.Run(name, func(t *testing.T) {
			file, intact := filepath.Join(t.TempDir(), "backup"), futureBackup(header)
			save := func(code int, backup []byte, want string) {
				t.Helper()
				server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
					w.Header().Set("Rollcall-Node", "n1")
					_, _ = w.Write(backup)
				}))
				defer server.Close()
				if _, stderr := rollcall.Run(t, code, "cluster", "backup", file, "--addr", server.URL); !strings.Contains(stderr, want) {
					t.Errorf("got %q, want %q", stderr, want)
				}
			}
			save(1, intact[:len(intact)-1], "not a complete backup")
			save(1, bytes.Replace(intact, []byte("kind"), []byte("king"), 1), "not a complete backup")
			save(0, intact, "newer version")
			save(1, intact[:len(intact)-1], "not saved")
			save(1, bytes.Replace(intact, []byte("kind"), []byte("king"), 1), "not saved")
			if saved, err := os.ReadFile(file); err != nil || !bytes.Equal(saved, intact) {
				t.Errorf("saved %q, %v", saved, err)
			}
			if _, stderr := rollcall.Run(t, 1, "cluster", "backup", "--verify", file); !strings.Contains(stderr, "newer version") {
				t.Errorf("--verify says %q", stderr)
			}
		})
	}
}

// backupOf returns a backup of a future rules level, of which the command checks only the envelope.
func backupOf(cluster string) []byte {
	counts := bytes.Repeat([]byte{0, 0, 0, 0, 0, 0, 0, 7}, 4)
	return futureBackup(slices.Concat([]byte{4}, make([]byte, 24), []byte{byte(len(cluster))}, []byte(cluster), []byte{0, 0, 0, 200}, []byte{0}, counts))
}

func TestBackupReplacesOnlyItsOwnCluster(t *testing.T) {
	own, lost := backupOf("new"), backupOf("old")
	for name, c := range map[string]struct {
		before, meanwhile []byte
		refusal           string
	}{
		"same cluster":         {before: own},
		"truncated":            {before: own[:len(own)-9]},
		"lost cluster":         {before: lost, refusal: `is a backup of cluster "old", but this is cluster "new"`},
		"damaged header":       {before: own[:20], refusal: "damaged header"},
		"unknown format":       {before: futureBackup([]byte{200}), refusal: "upgrade the command"},
		"changes in the midst": {before: own, meanwhile: lost, refusal: `cluster "old"`},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			file := filepath.Join(dir, "backup")
			write := func(content []byte) {
				if err := os.WriteFile(file, content, 0o600); err != nil {
					t.Error(err)
				}
			}
			write(c.before)

			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
				w.Header().Set("Rollcall-Node", "n1")
				w.Header().Set("Content-Length", strconv.Itoa(len(own)))
				_, _ = w.Write(own[:len(own)-1])
				if c.meanwhile != nil {
					_ = http.NewResponseController(w).Flush()
					awaitTemporaryFile(r.Context(), dir)
					write(c.meanwhile)
				}
				_, _ = w.Write(own[len(own)-1:])
			}))
			defer server.Close()

			code, want := 0, own
			if c.refusal != "" {
				code, want = 1, c.before
			}
			if c.meanwhile != nil {
				want = c.meanwhile
			}

			_, stderr := rollcall.Run(t, code, "cluster", "backup", file, "--addr", server.URL)
			if !strings.Contains(stderr, c.refusal) {
				t.Errorf("got %q, want %q", stderr, c.refusal)
			}
			if code != 0 && c.meanwhile == nil && strings.Contains(stderr, "transferred") {
				t.Errorf("got %q, want a refusal before the transfer", stderr)
			}
			if got, err := os.ReadFile(file); err != nil || !bytes.Equal(got, want) {
				t.Errorf("got %q and %v, want %q", got, err, want)
			}
		})
	}
}

// awaitTemporaryFile waits until a second file appears in dir.
func awaitTemporaryFile(ctx context.Context, dir string) {
	for backoff.Sleep(ctx, time.Millisecond) {
		if entries, _ := os.ReadDir(dir); len(entries) > 1 {
			return
		}
	}
}
