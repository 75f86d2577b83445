package secret

import "golang.org/x/sys/unix"

// isMountedReadOnly reports whether path is on a read-only mount.
func isMountedReadOnly(path string) bool {
	var fs unix.Statfs_t
	return unix.Statfs(path, &fs) == nil && fs.Flags&unix.ST_RDONLY != 0
}
