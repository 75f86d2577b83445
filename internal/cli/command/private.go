package command

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"runtime"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/internal/cli/render"
)

// PrivateMode is the mode of a file with a credential or with the cluster's data.
const PrivateMode fs.FileMode = 0o600

// Private returns w, ready to take a credential or the cluster's data. Call it just before the first write,
// so that a command that fails changes no file.
//
// It only warns of a file that cannot be made private, because a new token cannot be printed again.
func Private(cmd *cobra.Command, w io.Writer) io.Writer {
	if err := MakePrivate(cmd, w); err != nil {
		fmt.Fprintf(cmd.ErrOrStderr(), "rollcall: warning: other users may be able to read the output: %v; move it to a private file\n", err)
	}
	return w
}

// MakePrivate sets PrivateMode if w is a regular file that is open to other users, as the file of a shell's
// redirection is. It does nothing on Windows, where a file inherits the permissions of its directory.
func MakePrivate(cmd *cobra.Command, w io.Writer) error {
	file, ok := render.FileOf(w)
	if !ok || runtime.GOOS == "windows" {
		return nil
	}

	before, err := file.Stat()
	if err != nil || !isSharedFile(before) {
		return err
	}

	if err := file.Chmod(PrivateMode); err != nil {
		return err
	}
	if after, err := file.Stat(); err == nil && isSharedFile(after) {
		return errors.New("the file system ignores modes")
	}

	// A file with earlier content may be a log, whose readers are now locked out.
	if before.Size() > 0 {
		fmt.Fprintf(cmd.ErrOrStderr(), "rollcall: the output is confidential, so the mode of its file was changed from %#o to %#o\n", before.Mode().Perm(), PrivateMode)
	}
	return nil
}

func isSharedFile(info fs.FileInfo) bool {
	const groupAndOthers = 0o077
	return info.Mode().IsRegular() && info.Mode()&groupAndOthers != 0
}
