package cluster

import (
	"encoding/binary"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// writeBackup writes a file with the header of a backup that node n1 made at that second.
func writeBackup(t *testing.T, path, cluster string, second, leases int) {
	t.Helper()
	number := func(n int) []byte { return binary.BigEndian.AppendUint64(nil, uint64(n)) }
	header := slices.Concat([]byte{2}, number(1), number(1), number(len(futureContent)), []byte{byte(len(cluster))}, []byte(cluster),
		[]byte("\x02n1"), number(second*1000), number(1), number(leases), number(0))
	if err := os.WriteFile(path, futureBackup(header), 0o600); err != nil {
		t.Fatal(err)
	}
}

func TestDirectoryIsListedAndNotRestored(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { t.Errorf("the command sent %s %s", r.Method, r.URL) }))
	defer server.Close()
	dir := t.TempDir()
	refused := func() string {
		t.Helper()
		_, verify := rollcall.Run(t, 1, "cluster", "backup", "--verify", dir)
		_, restore := rollcall.Run(t, 1, "cluster", "restore", dir, "--yes", "--force", "--addr", server.URL)
		if table, _, _ := strings.Cut(restore, " is a directory"); !strings.HasPrefix(verify, table) {
			t.Errorf("restore says:\n%s\n--verify says:\n%s", restore, verify)
		}
		return strings.Join(strings.Fields(restore), " ")
	}
	check := func(got string, wants ...string) {
		t.Helper()
		for _, want := range wants {
			if !strings.Contains(got, want) {
				t.Errorf("want %q in %q", want, got)
			}
		}
	}
	check(refused(), "without readable backups")

	writeBackup(t, filepath.Join(dir, "a"), "lost", 1, 7)
	check(refused(), "name one of its files")

	writeBackup(t, filepath.Join(dir, "b"), "new", 3, 0)
	writeBackup(t, filepath.Join(dir, "c"), "lost", 2, 8)
	writeBackup(t, filepath.Join(dir, ".d.1.part"), "lost", 4, 9)
	if err := errors.Join(os.WriteFile(filepath.Join(dir, "notes"), nil, 0o600), os.Mkdir(filepath.Join(dir, "lost+found"), 0o700)); err != nil {
		t.Fatal(err)
	}
	check(refused(), "MADE CLUSTER BY LEASES MESSAGES SIZE FILE "+
		"1970-01-01T00:00:03Z new n1 0 0 0.1 KiB b "+
		"1970-01-01T00:00:02Z lost n1 8 0 0.1 KiB c "+
		"1970-01-01T00:00:01Z lost n1 7 0 0.1 KiB a Not shown: 2 other files")

	for i := range maxListed {
		writeBackup(t, filepath.Join(dir, fmt.Sprint("new-", i)), "new", 10+i, 0)
	}
	check(refused(), " KiB new-70 1970-01-01T00:00:02Z lost ", "Not shown: 71 older backups")

	for i := range maxListed {
		writeBackup(t, filepath.Join(dir, fmt.Sprint("other-", i)), fmt.Sprint(i), 1000+i, 0)
	}
	check(refused(), " KiB other-0 Not shown: 103 older backups")
}
