//go:build unix

package inherited

import (
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
)

func TestPathsThatNameADescriptor(t *testing.T) {
	dir := t.TempDir()
	for name, target := range map[string]string{"direct": "/dev/stderr", "relative": "direct", "loop": "loop", "file": "missing"} {
		if err := os.Symlink(target, filepath.Join(dir, name)); err != nil {
			t.Fatal(err)
		}
	}
	const none = -1
	for path, want := range map[string]int{
		"/dev/stdin": 0, "/dev//stdout": 1, "/dev/fd/63": 63, "/proc/self/fd/3": 3, fmt.Sprintf("/proc/%d/fd/1", os.Getpid()): 1,
		dir + "/relative": 2, dir + "/loop": none, dir + "/file": none, "/dev/fd/-1": none, "/dev/fd/": none, "/dev/null": none, "": none,
	} {
		if fd, ok := Descriptor(path); ok != (want != none) || ok && fd != want {
			t.Errorf("%q names %d (%t), want %d", path, fd, ok, want)
		}
	}
}

func TestInheritedSocketIsWrittenAndStaysOpen(t *testing.T) {
	pair, err := syscall.Socketpair(syscall.AF_UNIX, syscall.SOCK_STREAM, 0) // without close-on-exec
	if err != nil {
		t.Fatal(err)
	}
	reader := os.NewFile(uintptr(pair[1]), "reader")
	defer reader.Close()
	for _, text := range []string{"one ", "two"} {
		f, err := OpenFile(fmt.Sprint("/dev/fd/", pair[0]), os.O_WRONLY|os.O_APPEND|os.O_CREATE, 0o600)
		if err != nil {
			t.Fatal(err)
		}
		_, _ = f.WriteString(text)
		f.Close()
	}
	_ = syscall.Close(pair[0])
	if got, _ := io.ReadAll(reader); string(got) != "one two" {
		t.Errorf("read %q", got)
	}
}

func TestUnusableDescriptorsAreRefused(t *testing.T) {
	own, err := os.Create(filepath.Join(t.TempDir(), "raft.db"))
	if err != nil {
		t.Fatal(err)
	}
	defer own.Close()
	readOnly, err := syscall.Open(own.Name(), syscall.O_RDONLY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Close(readOnly)
	for fd, want := range map[int]string{int(own.Fd()): "not passed", 1 << 20: "not passed", readOnly: "not open for writing"} {
		if _, err := OpenFile(fmt.Sprint("/dev/fd/", fd), os.O_WRONLY, 0); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
