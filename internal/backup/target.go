package backup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"

	"github.com/rollcall/rollcall/raftstore"
)

const targetCure = "move it away, or choose another name"

// Target is a file that a user has named for a backup. A backup replaces only an empty file or a backup
// of the same cluster: after a lost disk, the file may be all that is left of the old cluster.
type Target struct{ Path string }

// Check refuses a file that no backup may replace. It needs no cluster.
func (t Target) Check() error {
	_, _, err := t.readCluster()
	return err
}

// Save writes a backup to the file, with mode 0600. The file changes only after the backup is synced,
// read back and verified. A refusal comes before transfer is called, unless the file changes meanwhile.
func (t Target) Save(ctx context.Context, backup io.Reader, transfer func(io.Writer, io.Reader) error) (Saved, error) {
	var header bytes.Buffer
	cluster, err := raftstore.ReadBackupCluster(io.TeeReader(backup, &header))
	if err != nil && !errors.Is(err, raftstore.ErrNewerFormat) {
		return Saved{}, err
	}
	if err := t.checkFor(cluster); err != nil {
		return Saved{}, err
	}

	write := func(w io.Writer) error { return transfer(w, io.MultiReader(&header, backup)) }
	verifyBoth := func(f io.ReaderAt, size int64) (raftstore.BackupInfo, error) {
		info, err := raftstore.CheckBackup(f, size)
		if refusal := t.checkFor(cluster); refusal != nil {
			return info, refusal
		}
		return info, err
	}
	return save(ctx, t.Path, write, verifyBoth)
}

// checkFor refuses a file that a backup of this cluster may not replace. The id is empty if it is unknown.
func (t Target) checkFor(cluster string) error {
	other, isBackup, err := t.readCluster()
	switch {
	case err != nil || !isBackup || other == cluster:
		return err
	case cluster == "":
		return fmt.Errorf("%s is a backup of cluster %q, and this version of rollcall cannot tell whether that is the same cluster: "+
			"upgrade the command, or choose another name", t.Path, other)
	}
	return fmt.Errorf("%s is a backup of cluster %q, but this is cluster %q. If the data was lost, restore the file with rollcall cluster restore; "+
		"to make a new backup, %s", t.Path, other, cluster, targetCure)
}

// readCluster returns the cluster whose backup the file is. It reads only the header, so that a backup
// with damage further on can be replaced. A missing or empty file is no error.
func (t Target) readCluster() (cluster string, isBackup bool, err error) {
	info, err := os.Stat(t.Path)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return "", false, nil
	case err != nil:
		return "", false, err
	case !info.Mode().IsRegular(): // opening a named pipe would block
		return "", false, fmt.Errorf("%s is not a regular file: %s", t.Path, targetCure)
	case info.Size() == 0:
		return "", false, nil
	}

	f, err := os.Open(t.Path)
	if err != nil {
		return "", false, fmt.Errorf("cannot tell whether the file is a backup of this cluster: %w; let this user read it, %s", err, targetCure)
	}
	defer f.Close()

	cluster, err = raftstore.ReadBackupCluster(f)
	switch {
	case errors.Is(err, raftstore.ErrNewerFormat):
		return "", false, fmt.Errorf("%s is a backup from a newer version of rollcall: upgrade the command, or choose another name", t.Path)
	case err != nil:
		return "", false, fmt.Errorf("%s exists, and is no backup or has a damaged header: %s", t.Path, targetCure)
	}
	return cluster, true, nil
}
