package cluster

import (
	"context"
	"fmt"
	"io"
	"net/url"
	"os"
	"strconv"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/backup"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/node"
)

// standardOutput is the file name that means standard output.
const standardOutput = "-"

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
after it is complete, synced to disk and verified.`,
		Args: command.RequireArgs(1, 1, "FILE, or - for standard output"),
	}, func(cmd *cobra.Command, r *command.Client, args []string) error {
		if c.verify {
			return c.verifyFile(cmd, args[0])
		}
		return c.saveToFile(cmd, r, args[0])
	})
	cmd.Flags().BoolVar(&c.verify, "verify", false, "only verify a file, or list the backups in a directory; needs no cluster")
	cmd.Flags().StringVar(&c.consistency, "consistency", "linearizable", "linearizable: includes every acknowledged write; local: the state of one node, even without a quorum")
	return cmd
}

// verifyFile checks a backup and prints what it holds.
func (c *backupCommand) verifyFile(cmd *cobra.Command, name string) error {
	b, err := checkBackupFile(cmd, name)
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
		t.AddRow("-", "-", "-", "-", "-", "-", byteSize(b.Bytes))
		return t.Print()
	}
	t.AddRow(b.ClusterID, b.MadeAt.Time().Format(time.RFC3339), b.Node, strconv.FormatUint(b.Revision, 10),
		strconv.FormatUint(b.Leases, 10), strconv.FormatUint(b.Messages, 10), byteSize(b.Bytes))
	return t.Print()
}

func byteSize(n int64) string {
	if n < 1<<20 {
		return fmt.Sprintf("%.1f KiB", float64(n)/(1<<10))
	}
	return fmt.Sprintf("%.1f MiB", float64(n)/(1<<20))
}

// checkBackupFile reads a whole backup and checks it.
func checkBackupFile(cmd *cobra.Command, name string) (wire.Backup, error) {
	if info, err := os.Stat(name); err == nil && info.IsDir() {
		return wire.Backup{}, refuseDirectory(cmd.ErrOrStderr(), name)
	}
	f, err := os.Open(name)
	if err != nil {
		return wire.Backup{}, err
	}
	defer f.Close()
	b, err := backup.Verify(cmd.Context(), f)
	if err != nil {
		return wire.Backup{}, fmt.Errorf("%s: %w", name, err)
	}
	return node.DescribeBackup(b), nil
}

func (c *backupCommand) saveToFile(cmd *cobra.Command, r *command.Client, name string) error {
	if info, err := os.Stat(name); err == nil && info.IsDir() {
		return exit.Usagef("%s is a directory: name a file", name)
	}
	query := url.Values{"consistency": {c.consistency}}
	body, header, err := r.Bulk(cmd.Context(), "GET", wire.PathSnapshot, query, nil)
	if err != nil {
		return err
	}
	defer body.Close()
	size, _ := strconv.ParseInt(header.Get("Content-Length"), 10, 64)
	if name == standardOutput {
		return copyStream(cmd, cmd.OutOrStdout(), body, size)
	}
	saved, err := backup.Save(cmd.Context(), name, func(w io.Writer) error { return copyStream(cmd, w, body, size) })
	if err != nil {
		return fmt.Errorf("the backup was not saved: %w", err)
	}
	if saved.Newer != nil {
		fmt.Fprintf(cmd.ErrOrStderr(), "Warning: %v.\n", saved.Newer)
	}
	return c.printBackupSummary(cmd, new(node.DescribeBackup(saved.BackupInfo)))
}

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

// restoreCommand is rollcall cluster restore.
type restoreCommand struct {
	command.Remote
	command.Confirmation
	force bool
}

func newRestoreCmd() *cobra.Command {
	var c restoreCommand
	cmd := c.BindOperation(&cobra.Command{
		Use:   "restore FILE",
		Short: "Replace the cluster's state with a backup",
		Long: `Replace the cluster's state with a backup. Every lease in the backup is alive again, with its old epoch and a fresh
TTL; all later changes are lost. New revisions, epochs and offsets are greater than any that were used before, and every
watch starts over. The command and the node both verify the file first; if it is damaged, nothing changes.
The cluster keeps its tokens and revocations, and adds the tokens that only the backup has.
If standard input is a terminal, the command asks for confirmation. Otherwise it continues, unless standard input has a
line other than yes.
Given a directory, the command lists the backups in it and restores none.`,
	}, c.restoreBackup, &c.Confirmation)
	cmd.Flags().BoolVar(&c.force, "force", false, "accept a backup of another cluster, even if this cluster has data that would be lost")
	return cmd
}

func (c *restoreCommand) restoreBackup(cmd *cobra.Command, r *command.Client, args []string) error {
	b, err := checkBackupFile(cmd, args[0])
	if err != nil {
		return err
	}
	if err := printBackup(cmd.ErrOrStderr(), &b, c.WantsWide()); err != nil {
		return err
	}
	current, _, err := command.RequestJSON[wire.Cluster](cmd.Context(), r, command.Request{Path: wire.PathCluster})
	if err != nil {
		return err
	}
	err = c.ConfirmUnlessSilent(cmd, "\nThis replaces everything that cluster %s has%s on %s.",
		render.Printable(current.ClusterID), c.IfWide(" at revision %d", current.Revision), render.Count(uint64(len(current.Nodes)), "node"))
	if err != nil {
		return err
	}
	body, err := c.uploadBackup(cmd, r, args[0], b.Bytes)
	if err != nil {
		return err
	}
	got, err := command.DecodeResponse[wire.Restored](body)
	if err != nil {
		return err
	}
	if got.Backup.ClusterID != current.ClusterID && c.HasPin() {
		fmt.Fprintln(cmd.ErrOrStderr(), "The tokens of the backup are valid here, also those that were revoked after it was made: check rollcall token list.")
	}
	return c.Printf(cmd.OutOrStdout(), body, "Restored: %s and %s%s.\n",
		render.Count(got.Backup.Leases, "lease"), render.Count(got.Backup.Messages, "message"), c.IfWide("; the cluster goes on at revision %d", got.Revision))
}

// uploadBackup sends a file to a node and returns the body of the answer.
func (c *restoreCommand) uploadBackup(cmd *cobra.Command, r *command.Client, name string, size int64) ([]byte, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	query := url.Values{}
	if c.force {
		query.Set("force", "true")
	}
	p := newTransferProgress(cmd.ErrOrStderr(), size)
	open := func() (io.Reader, error) {
		p.done = 0
		return io.TeeReader(io.NewSectionReader(f, 0, size), p), nil
	}
	answer, _, err := r.Bulk(cmd.Context(), "POST", wire.PathRestore, query, &clientsdk.Body{Media: wire.TypeBackup, Size: size, Open: open})
	p.finish()
	if cause := context.Cause(cmd.Context()); cause != nil {
		return nil, fmt.Errorf("%w: the cluster may still restore the backup", cause)
	}
	if err != nil {
		return nil, err
	}
	defer answer.Close()
	return io.ReadAll(answer)
}

// transferProgress is a writer that counts the bytes of a transfer. On a terminal it
// shows the progress.
type transferProgress struct {
	w     io.Writer
	shown bool      // w is a terminal
	size  int64     // of the whole transfer, in bytes
	done  int64     // bytes so far
	last  time.Time // when the progress was printed last
}

func newTransferProgress(w io.Writer, size int64) *transferProgress {
	return &transferProgress{w: w, shown: render.IsTerminal(w), size: size, last: time.Now()}
}

func (p *transferProgress) Write(b []byte) (int, error) {
	p.done += int64(len(b))
	if p.shown && time.Since(p.last) > 200*time.Millisecond {
		p.last = time.Now()
		fmt.Fprintf(p.w, "\r%s of %s ", byteSize(p.done), byteSize(p.size))
	}
	return len(b), nil
}

// finish prints how much was transferred.
func (p *transferProgress) finish() {
	if p.shown {
		fmt.Fprint(p.w, "\r")
	}
	fmt.Fprintf(p.w, "%s of %s transferred.\n", byteSize(p.done), byteSize(p.size))
}
