package datadir

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/rollcall/rollcall/raftstore/internal/durable"
)

// securedName is the file whose presence marks a directory as secured. It is not a member of
// node.json, because earlier releases refuse a node.json with unknown members.
const securedName = "secured"

// IsSecured reports whether SetSecured has marked the data directory at path, which need not
// exist or be open.
func IsSecured(path string) (bool, error) {
	_, err := os.Lstat(filepath.Join(path, securedName))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	return err == nil, err
}

// SetSecured records durably whether the data may be served only by a node with a secret.
func (d *Dir) SetSecured(secured bool) error {
	if was, err := IsSecured(d.path); err != nil || was == secured {
		return err
	}
	path := filepath.Join(d.path, securedName)
	if secured {
		return durable.ReplaceFile(path, []byte("This node has run with --secret-mode require. It starts only with --secret-file or --allow-no-secret.\n"))
	}
	return errors.Join(os.Remove(path), durable.SyncDir(d.path))
}
