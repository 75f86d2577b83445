// Package inherited opens paths such as /dev/stdout, which name a descriptor that the process has
// inherited. Linux opens the file behind such a path anew. That fails for a socket, as under
// systemd, and for a pipe of another user, as in a container; and a file gets a second offset.
package inherited

import (
	"os"
	"path/filepath"
	"runtime"
	"strconv"
)

// The descriptors of the standard streams.
const (
	Stdin = iota
	Stdout
	Stderr
)

const maxLinks = 8

var streams = map[string]int{"/dev/stdin": Stdin, "/dev/stdout": Stdout, "/dev/stderr": Stderr}

// Descriptor returns the descriptor that a path names, directly or through symbolic links.
func Descriptor(path string) (fd int, ok bool) {
	if runtime.GOOS == "windows" {
		return 0, false
	}
	for range maxLinks {
		path = filepath.Clean(path)
		if fd, ok := streams[path]; ok {
			return fd, true
		}
		dir, name := filepath.Split(path)
		if dir == "/dev/fd/" || dir == "/proc/self/fd/" || dir == "/proc/"+strconv.Itoa(os.Getpid())+"/fd/" {
			n, err := strconv.ParseUint(name, 10, 31)
			return int(n), err == nil
		}
		target, err := os.Readlink(path)
		if err != nil {
			break
		}
		if path = target; !filepath.IsAbs(target) {
			path = filepath.Join(dir, target)
		}
	}
	return 0, false
}

// Names reports whether a path names the descriptor fd.
func Names(path string, fd int) bool {
	named, ok := Descriptor(path)
	return ok && named == fd
}

// OpenFile is os.OpenFile, but duplicates the descriptor if the path names one.
func OpenFile(path string, flag int, perm os.FileMode) (*os.File, error) {
	fd, ok := Descriptor(path)
	if !ok {
		return os.OpenFile(path, flag, perm)
	}
	own, err := duplicate(fd, flag)
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: path, Err: err}
	}
	return os.NewFile(uintptr(own), path), nil
}
