package cluster

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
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
