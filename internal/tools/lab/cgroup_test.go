//go:build linux

package lab

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"testing"
	"testing/fstest"
)

// files maps relative paths to contents.
type files map[string]string

// fakeMount returns a directory that stands in for the mount of the control groups.
func fakeMount(t *testing.T, content files) string {
	t.Helper()
	dir, tree := t.TempDir(), fstest.MapFS{}
	for name, text := range content {
		tree[name] = &fstest.MapFile{Data: []byte(text)}
	}
	if err := os.CopyFS(dir, tree); err != nil {
		t.Fatal(err)
	}
	return dir
}

func checkFiles(t *testing.T, dir string, want files) {
	t.Helper()
	got := files{}
	err := fs.WalkDir(os.DirFS(dir), ".", func(name string, entry fs.DirEntry, err error) error {
		if err != nil || entry.IsDir() {
			return err
		}
		text, err := os.ReadFile(filepath.Join(dir, name))
		got[name] = string(text)
		return err
	})
	if err != nil || !maps.Equal(got, want) {
		t.Errorf("files %v, %v, want %v", got, err, want)
	}
}

func TestCPUGroupWritesControlFiles(t *testing.T) {
	for version, test := range map[string]struct {
		mount, written   files
		quota, unlimited string
	}{
		"v1": {files{"cpu/cpu.cfs_quota_us": "-1"}, files{"cpu/lab/n1/cgroup.procs": "42"}, "cpu/lab/n1/cpu.cfs_quota_us", "-1"},
		"v2": {
			files{"cgroup.controllers": "cpuset cpu io\n"},
			files{"cgroup.subtree_control": "+cpu", "lab/cgroup.subtree_control": "+cpu", "lab/n1/cgroup.procs": "42"},
			"lab/n1/cpu.max", "max",
		},
	} {
		t.Run(version, func(t *testing.T) {
			mount := fakeMount(t, test.mount)
			group, err := newCPUGroup(mount, "lab", "n1")
			if err != nil {
				t.Fatal(err)
			}
			undo, err := group.limit(0.05)
			if err := errors.Join(err, group.addProcess(42)); err != nil {
				t.Fatal(err)
			}
			want := files{test.quota: "5000"}
			maps.Copy(want, test.mount)
			maps.Copy(want, test.written)
			checkFiles(t, mount, want)
			undoFault(t, undo)
			want[test.quota] = test.unlimited
			checkFiles(t, mount, want)
		})
	}
}

func TestOnlyCPULimitNeedsControlGroups(t *testing.T) {
	for name, content := range map[string]files{
		"not mounted":   {},
		"no controller": {"cgroup.controllers": "cpuset io\n"},
		"container":     {"cgroup.controllers": "cpu\n", "cgroup.type": "domain\n"},
	} {
		t.Run(name, func(t *testing.T) {
			mount := fakeMount(t, content)
			group, err := newCPUGroup(mount, "lab", "n1")
			if err != nil || group.addProcess(42) != nil {
				t.Fatalf("group %+v, %v", group, err)
			}
			if _, err := group.limit(0.05); !errors.Is(err, ErrMissing) {
				t.Errorf("limit: %v, want %v", err, ErrMissing)
			}
			checkFiles(t, mount, content)
		})
	}
}
