package backup

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/rollcall/rollcall/internal/lib/disk"
	"github.com/rollcall/rollcall/internal/lib/sorting"
	"github.com/rollcall/rollcall/raftstore"
)

// series is the scheduled backups that one node has made of one cluster. A node deletes
// nothing outside its series, so nodes can share a directory, and a new cluster leaves the
// backups of a lost one alone.
type series struct{ dir, cluster, node string }

// member is a file of a series. Numbers give the order, because clocks can jump.
type member struct {
	path   string
	number uint64
	raftstore.BackupInfo
}

// numbered matches what follows the prefix in the name of a member.
var numbered = regexp.MustCompile(`^(\d{6,18})-\d{8}T\d{6}Z\.backup$`)

func (s series) prefix() string { return "rollcall-" + s.cluster + "-" + s.node + "-" }

func (s series) path(number uint64, made time.Time) string {
	return filepath.Join(s.dir, fmt.Sprintf("%s%06d-%s.backup", s.prefix(), number, made.UTC().Format("20060102T150405Z")))
}

// parseName returns the number in the name of a member.
func (s series) parseName(name string) (number uint64, ok bool) {
	rest, ok := strings.CutPrefix(name, s.prefix())
	match := numbered.FindStringSubmatch(rest)
	if !ok || match == nil {
		return 0, false
	}
	number, err := strconv.ParseUint(match[1], 10, 64)
	return number, err == nil
}

// listing is what a directory holds of a series.
type listing struct {
	members    []member // oldest first
	next       uint64   // the first unused number
	unfinished []string // paths of temporary files
}

// list finds the files of the series. A file is a member only if its header and its size
// agree with its name.
func (s series) list() (listing, error) {
	entries, err := os.ReadDir(s.dir)
	if err != nil {
		return listing{}, err
	}
	l := listing{next: 1}
	for _, e := range entries {
		path := filepath.Join(s.dir, e.Name())
		name, unfinished := disk.Unfinished(e.Name())
		if !unfinished {
			name = e.Name()
		}
		number, ok := s.parseName(name)
		switch {
		case !ok || !e.Type().IsRegular():
		case unfinished:
			l.unfinished = append(l.unfinished, path)
		default:
			l.next = max(l.next, number+1)
			if info, ok := readHeader(path); ok && info.ClusterID == s.cluster && info.Node == s.node {
				l.members = append(l.members, member{path, number, info})
			}
		}
	}
	sorting.Func(l.members, func(a, b member) int { return cmp.Compare(a.number, b.number) })
	return l, nil
}

// readHeader returns the header of a backup that has the size which its header states.
func readHeader(path string) (info raftstore.BackupInfo, ok bool) {
	f, err := os.Open(path)
	if err != nil {
		return info, false
	}
	defer f.Close()
	stat, err := f.Stat()
	if err != nil {
		return info, false
	}
	info, err = raftstore.ReadBackupInfo(f)
	return info, err == nil && info.Bytes == stat.Size()
}

// removeFiles deletes as many of the files as it can.
func removeFiles(paths ...string) (failed error) {
	for _, path := range paths {
		if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
			failed = cmp.Or(failed, err)
		}
	}
	return failed
}
