package mail

import (
	"fmt"
	"net/http"
	"slices"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/render"
)

// discardCommand is rollcall mailbox discard.
type discardCommand struct {
	command.Remote
	command.Confirmation
	letterSelection
}

func newDiscardCmd() *cobra.Command {
	var c discardCommand
	return c.BindOperation(&cobra.Command{
		Use:   "discard ID [MESSAGE...]",
		Short: "Delete dead letters",
		Long: `Delete dead letters for good, which frees their space in the mailbox. Pending messages stay. If a MESSAGE is no dead
letter, none is deleted, and the exit code is 3. On a terminal, --all asks for confirmation.`,
		Example: "  rollcall mailbox discard web-1 f81d4fae-7dec-11d0-a765-00a0c91e6bf6\n  rollcall mailbox discard web-1 --all",
	}, c.discardLetters, &c.letterSelection, &c.Confirmation)
}

func (c *discardCommand) discardLetters(cmd *cobra.Command, r *command.Client, args []string) error {
	id := args[0]
	letters, err := c.selectLetters(cmd.Context(), r, c.Namespace(), args)
	if err != nil {
		return err
	}

	total := render.Count(uint64(len(letters)), "dead letter")
	if len(letters) == 0 {
		defer c.HintAtNamesakes(cmd, r, id)
	} else if c.all {
		if err := c.ConfirmUnlessSilent(cmd, "This deletes %s of %s in namespace %q for good.", total, id, c.Namespace()); err != nil {
			return err
		}
	}

	var done wire.Discarded
	for ids := range slices.Chunk(letters, wire.MaxMessageIDs) {
		request := command.Request{Method: http.MethodPost, Path: mailboxPath(id, "/discard"), Body: wire.Discard{IDs: ids}}
		step, _, err := command.RequestJSON[wire.Discarded](cmd.Context(), r, request)
		if isUnknownMessage(err) { // they have gone since they were listed
			continue
		}
		if err != nil {
			return fmt.Errorf("stopped after %d of %s: %w", done.Discarded, total, err)
		}

		done.Discarded += step.Discarded
		done.Revision = step.Revision
	}

	return c.Printf(cmd.OutOrStdout(), done, "discarded %s.\n", render.Count(uint64(done.Discarded), "dead letter"))
}
