package cluster

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"os"
	"strconv"
	"sync/atomic"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/backup"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/lib/inherited"
)

// standardStream is the file name that means standard input or standard output.
const standardStream = "-"

// backupCommand is rollcall cluster backup.
type backupCommand struct {
	command.Remote
	verify      bool
	consistency string
}

func newBackupCmd() *cobra.Command {
	var c backupCommand
	cmd := c.BindOperation(&cobra.Command{
		Use:   "backup FILE|-",
		Short: "Save the cluster's state to a file, or verify such a file",
		Long: `Save a consistent copy of the cluster's state: leases, end records, events and messages. The file gets its name only
after it is complete, synced to disk and verified. It replaces only an empty file, or a backup of the same cluster.
Standard output and pipes get the backup unverified.
A secured cluster requires an admin token, or one from rollcall token create --backup.`,
		Args: command.RequireArgs(1, 1, "FILE, or - for standard output"),
	}, func(cmd *cobra.Command, r *command.Client, args []string) error {
		if c.verify {
			return c.verifyFile(cmd, args[0])
		}
		return c.saveToFile(cmd, r, args[0])
	})
	cmd.Flags().BoolVar(&c.verify, "verify", false, "only verify a file or standard input, or list the backups in a directory; needs no cluster")
	cmd.Flags().StringVar(&c.consistency, "consistency", "linearizable", "linearizable: includes every acknowledged write; local: the state of one node, even without a quorum")
	return cmd
}

// verifyFile checks a backup and prints what it holds.
func (c *backupCommand) verifyFile(cmd *cobra.Command, name string) error {
	in, err := openInput(cmd, name)
	if err != nil {
		return err
	}
	defer in.close()
	b, err := in.verify(cmd.Context())
	if err != nil {
		return err
	}
	return c.printBackupSummary(cmd, &b)
}

// printBackupSummary prints what a backup holds, as a table or as JSON.
func (c *backupCommand) printBackupSummary(cmd *cobra.Command, b *wire.Backup) error {
	return c.Print(cmd.OutOrStdout(), b, func(w io.Writer, wide bool) error { return printBackup(w, b, wide) })
}

func printBackup(w io.Writer, b *wire.Backup, wide bool) error {
	t := render.NewWideTable(w, wide, "CLUSTER", "MADE", "BY", "REVISION", "LEASES", "MESSAGES", "SIZE")
	if b.MadeAt == 0 { // the header has a newer format
		t.AddRow("-", "-", "-", "-", "-", "-", render.Size(b.Bytes))
		return t.Print()
	}
	t.AddRow(b.ClusterID, b.MadeAt.Time().Format(time.RFC3339), b.Node, strconv.FormatUint(b.Revision, 10),
		strconv.FormatUint(b.Leases, 10), strconv.FormatUint(b.Messages, 10), render.Size(b.Bytes))
	return t.Print()
}

func (c *backupCommand) saveToFile(cmd *cobra.Command, r *command.Client, name string) error {
	if info, err := os.Stat(name); err == nil && info.IsDir() {
		return exit.Usagef("%s is a directory: name a file", name)
	}
	stream, err := openStream(cmd, name)
	if err != nil {
		return err
	}
	target := backup.Target{Path: name}
	if stream != nil {
		defer stream.Close()
	} else if err := target.Check(); err != nil {
		return fmt.Errorf("the backup was not saved: %w", err)
	}
	query := url.Values{"consistency": {c.consistency}}
	body, header, err := r.Bulk(cmd.Context(), "GET", wire.PathSnapshot, query, nil)
	if err != nil {
		return err
	}
	defer body.Close()
	size, _ := strconv.ParseInt(header.Get("Content-Length"), 10, 64)
	if stream != nil {
		return copyStream(cmd, command.Private(cmd, stream), body, size)
	}
	saved, err := target.Save(cmd.Context(), body, func(w io.Writer, r io.Reader) error { return copyStream(cmd, w, r, size) })
	if err != nil {
		return fmt.Errorf("the backup was not saved: %w", err)
	}
	if saved.Newer != nil {
		fmt.Fprintf(cmd.ErrOrStderr(), "Warning: %v.\n", saved.Newer)
	}
	return c.printBackupSummary(cmd, new(backup.Describe(saved.BackupInfo)))
}

// openStream opens a destination that a verified file cannot replace: standard output, another
// descriptor, a pipe or a device. It returns nil for the name of a file.
func openStream(cmd *cobra.Command, name string) (io.WriteCloser, error) {
	if name == standardStream {
		return unclosed{cmd.OutOrStdout()}, nil
	}
	_, isDescriptor := inherited.Descriptor(name)
	if info, err := os.Stat(name); isDescriptor || err == nil && !info.Mode().IsRegular() {
		return openInterruptibly(cmd.Context(), name, os.O_WRONLY)
	}
	return nil, nil
}

type unclosed struct{ io.Writer }

func (unclosed) Close() error { return nil }

// Unwrap lets render.FileOf find the file.
func (u unclosed) Unwrap() io.Writer { return u.Writer }

// copyStream copies a stream of a known size and prints the progress.
func copyStream(cmd *cobra.Command, w io.Writer, r io.Reader, size int64) error {
	p := newTransferProgress(cmd.ErrOrStderr(), size)
	n, err := io.Copy(w, io.TeeReader(r, p))
	p.finish()
	if cause := context.Cause(cmd.Context()); cause != nil && err != nil {
		return cause
	}
	if err == nil && n != size {
		err = io.ErrUnexpectedEOF
	}
	if err != nil {
		return fmt.Errorf("the transfer ended after %d of %d bytes: %w", n, size, err)
	}
	return nil
}

// transferProgress is a writer that counts the bytes of a transfer. On a terminal it
// shows the progress.
type transferProgress struct {
	w     io.Writer
	shown bool         // w is a terminal
	size  int64        // of the whole transfer, in bytes
	done  atomic.Int64 // bytes so far; an upload may go on after its response
	last  time.Time    // when the progress was printed last
}

func newTransferProgress(w io.Writer, size int64) *transferProgress {
	return &transferProgress{w: w, shown: render.IsTerminal(w), size: size, last: time.Now()}
}

func (p *transferProgress) Write(b []byte) (int, error) {
	p.done.Add(int64(len(b)))
	if p.shown && time.Since(p.last) > 200*time.Millisecond {
		p.last = time.Now()
		fmt.Fprintf(p.w, "\r%s of %s ", render.Size(p.done.Load()), render.Size(p.size))
	}
	return len(b), nil
}

// finish prints how much was transferred.
func (p *transferProgress) finish() {
	if p.shown {
		fmt.Fprint(p.w, "\r")
	}
	fmt.Fprintf(p.w, "%s of %s transferred.\n", render.Size(p.done.Load()), render.Size(p.size))
}
