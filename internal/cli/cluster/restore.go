package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/url"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/sdk/call"
)

// restoreCommand is rollcall cluster restore.
type restoreCommand struct {
	command.Remote
	command.Confirmation
	force bool
}

func newRestoreCmd() *cobra.Command {
	var c restoreCommand
	c.DataOnStdin = func(args []string) bool { return isStandardInput(args[0]) }
	cmd := c.BindOperation(&cobra.Command{
		Use:   "restore FILE|-",
		Short: "Replace the cluster's state with a backup",
		Long: `Replace the cluster's state with a backup. Every lease in the backup is alive again, with its old epoch and a fresh
TTL; all later changes are lost. New revisions, epochs and offsets are greater than any that were used before, and every
watch starts over. The command and the node both verify the file first; if it is damaged, nothing changes.
Every lock loses its holders: they stop at their next renewal, and waiters join again.
The cluster keeps its tokens and revocations, and adds the tokens that only the backup has.
Unless the cluster is new and empty, the command asks for confirmation. A script gives --yes instead.
With - or a pipe, the command streams the backup to the node, which verifies it. If standard input has the backup,
--token-file /dev/stdin reads the token from a line before it.
Given a directory, the command lists the backups in it and restores none.`,
		Example: "  rollcall cluster restore /backups/monday\n  gunzip <monday.gz | rollcall cluster restore - --yes",
		Args:    command.RequireArgs(1, 1, "FILE, or - for standard input"),
	}, c.restoreBackup, &c.Confirmation)
	cmd.Flags().BoolVar(&c.force, "force", false, "accept a backup of another cluster, even if this cluster has data that would be lost")
	return cmd
}

func (c *restoreCommand) restoreBackup(cmd *cobra.Command, r *command.Client, args []string) error {
	in, err := openInput(cmd, args[0])
	if err != nil {
		return err
	}
	defer in.close()
	b, open, err := in.prepareUpload(cmd.Context())
	if err != nil {
		return err
	}
	if err := printBackup(cmd.ErrOrStderr(), &b, c.WantsWide()); err != nil {
		return err
	}
	current, _, err := command.RequestJSON[wire.Cluster](cmd.Context(), r, command.Request{Path: wire.PathCluster})
	if err == nil || errors.Is(err, wire.CodeForbidden) {
		err = cmp.Or(checkRestoreRole(cmd.Context(), r), err)
	}
	if err != nil {
		return err
	}
	if err := c.confirmLoss(cmd, args[0], current); err != nil {
		return err
	}
	body, err := c.uploadBackup(cmd, r, open, b.Bytes)
	if err != nil {
		return cmp.Or(in.failure(), err)
	}
	got, err := command.DecodeResponse[wire.Restored](body)
	if err != nil {
		return err
	}
	if got.Backup.ClusterID != current.ClusterID && c.HasPin() {
		fmt.Fprintln(cmd.ErrOrStderr(), "The tokens of the backup are valid here, also those that were revoked after it was made: check rollcall token list.")
		if _, err := r.Admin().Access(cmd.Context()); command.ReasonOf(err) == wire.ReasonRevokedToken {
			fmt.Fprintln(cmd.ErrOrStderr(), "The token of this command is revoked now, because it was revoked in the backup: continue with an admin token of the old cluster.")
		}
	}
	return c.Printf(cmd.OutOrStdout(), body, "Restored: %s and %s%s.\n",
		render.Count(got.Backup.Leases, "lease"), render.Count(got.Backup.Messages, "message"), c.IfWide("; the cluster goes on at revision %d", got.Revision))
}

// confirmLoss asks before the backup of that name replaces data.
func (c *restoreCommand) confirmLoss(cmd *cobra.Command, name string, current *wire.Cluster) error {
	if current.Empty {
		return nil
	}

	confirm := c.ConfirmPromptly
	if isStandardInput(name) {
		confirm = c.ConfirmOnTerminal
	}
	return confirm(cmd, "\nThis replaces everything that cluster %s has%s on %s. Every lock loses its holders.",
		render.Printable(current.ClusterID), c.IfWide(" at revision %d", current.Revision), render.Count(uint64(len(current.Nodes)), "node"))
}

// checkRestoreRole refuses a token whose role cannot restore. The node's own refusal would name
// the role for reading the cluster's status, or come after the confirmation.
func checkRestoreRole(ctx context.Context, r *command.Client) error {
	if access, err := r.Admin().Access(ctx); err == nil && access.Token != nil && access.Token.Role != wire.RoleAdmin {
		return wire.NewProblem(wire.CodeForbidden, "token "+access.Token.ID+" may not restore a backup: use a token of the role admin")
	}
	return nil
}

// uploadBackup sends a backup to a node and returns the body of the response.
func (c *restoreCommand) uploadBackup(cmd *cobra.Command, r *command.Client, source func() (io.Reader, error), size int64) ([]byte, error) {
	query := url.Values{}
	if c.force {
		query.Set("force", "true")
	}
	p := newTransferProgress(cmd.ErrOrStderr(), size)
	open := func() (io.Reader, error) {
		backup, err := source()
		if err != nil {
			return nil, err
		}
		p.done.Store(0)
		return io.TeeReader(backup, p), nil
	}
	answer, _, err := r.Bulk(cmd.Context(), "POST", wire.PathRestore, query, &call.Body{Media: wire.TypeBackup, Size: size, Open: open})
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
