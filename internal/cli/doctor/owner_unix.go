//go:build unix

package doctor

import (
	"fmt"
	"io/fs"
	"os"
	"os/user"
	"path/filepath"
	"regexp"
	"strconv"
	"strings"
	"syscall"
)

// checkOwners warns of files that do not belong to the owner of a data directory, as after a
// first run as root. It cannot fail, because it does not know which user runs the node.
func checkOwners(dir string) []finding {
	dir, err := filepath.EvalSymlinks(dir) // chown -R does not follow a link
	if err != nil {
		return nil
	}
	return compareOwners(dir, os.DirFS(dir))
}

func compareOwners(dir string, files fs.FS) (out []finding) {
	info, err := fs.Stat(files, ".")
	if err != nil {
		return nil
	}
	owner := info.Sys().(*syscall.Stat_t)
	if owner.Uid == 0 {
		return nil // root opens any file, or the node writes to a volume of root through its group
	}
	_ = fs.WalkDir(files, ".", func(name string, e fs.DirEntry, _ error) error {
		if e == nil || name == "." {
			return nil
		}
		if e.IsDir() && !strings.HasPrefix(name, "snapshots") {
			return fs.SkipDir // not the node's, such as lost+found
		}
		if info, err := e.Info(); err == nil && info.Sys().(*syscall.Stat_t).Uid != owner.Uid {
			out = []finding{{
				verdictWarn, "data",
				fmt.Sprintf("%s belongs to user %s, but %s in it to user %s", dir, userName(owner.Uid), name, userName(info.Sys().(*syscall.Stat_t).Uid)),
				fmt.Sprintf("if the node runs as user %s, stop it and run as root: chown -R %d:%d %s", userName(owner.Uid), owner.Uid, owner.Gid, quotePath(dir)),
			}}
			return fs.SkipAll
		}
		return nil
	})
	return out
}

func userName(uid uint32) string {
	id := strconv.FormatUint(uint64(uid), 10)
	if u, err := user.LookupId(id); err == nil {
		return u.Username
	}
	return id
}

var plainPath = regexp.MustCompile(`^[\w./-]+$`)

// quotePath returns a path as one word of a shell command.
func quotePath(path string) string {
	if plainPath.MatchString(path) {
		return path
	}
	return "'" + strings.ReplaceAll(path, "'", `'\''`) + "'"
}
