package mail

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/render"
)

// requeueCommand is rollcall mailbox requeue.
type requeueCommand struct {
	command.Remote
	letterSelection
}

// requeued is the result of rollcall mailbox requeue --all.
type requeued struct {
	Requeued int `json:"requeued"`
	Skipped  int `json:"skipped"` // letters that were requeued, discarded or expired while the command ran
}

// progressEvery is the time between two lines of progress.
const progressEvery = 2 * time.Second

func newRequeueCmd() *cobra.Command {
	var c requeueCommand
	return c.Bind(&cobra.Command{
		Use:   "requeue ID [MESSAGE...]",
		Short: "Move dead letters back to the end of their mailbox",
		Long: `Move dead letters back to the end of their mailbox, in the order in which rollcall mailbox dead lists them. Each starts
over with its whole TTL and no nacks. If a MESSAGE is no dead letter, none is moved, and the exit code is 3.
-o json prints a line for each MESSAGE, or with --all the counts.`,
		Example: "  rollcall mailbox requeue web-1 f81d4fae-7dec-11d0-a765-00a0c91e6bf6\n  rollcall mailbox requeue web-1 --all",
	}, c.requeueLetters, &c.letterSelection)
}

func (c *requeueCommand) requeueLetters(cmd *cobra.Command, r *command.Client, args []string) error {
	id, letters := args[0], args[1:]
	if len(letters) != 1 { // a single letter has no order, and the node checks it
		var err error
		if letters, err = c.selectLetters(cmd.Context(), r, c.Namespace(), args); err != nil {
			return err
		}
	}
	if c.all {
		return c.requeueAll(cmd, r, id, letters)
	}

	for _, letter := range letters {
		sent, body, err := requeue(cmd.Context(), r, id, letter)
		if err != nil {
			return err
		}

		position := c.IfWide(": offset %d, revision %d", sent.Offset, sent.Revision)
		if err := c.Printf(cmd.OutOrStdout(), body, "%s is pending again%s.\n", sent.ID, position); err != nil {
			return err
		}
	}
	return nil
}

// requeueAll moves one letter at a time and stops at the first failure, so that no letter overtakes another.
func (c *requeueCommand) requeueAll(cmd *cobra.Command, r *command.Client, id string, letters []string) error {
	var done requeued
	total := render.Count(uint64(len(letters)), "dead letter")
	reported := time.Now()

	for _, letter := range letters {
		if time.Since(reported) >= progressEvery {
			cmd.PrintErrf("requeued %d of %s\n", done.Requeued, total)
			reported = time.Now()
		}

		_, _, err := requeue(cmd.Context(), r, id, letter)
		switch {
		case err == nil:
			done.Requeued++
		case isUnknownMessage(err):
			done.Skipped++
		default:
			return fmt.Errorf("stopped after %d of %s; the same command continues with the rest: %w", done.Requeued, total, err)
		}
	}

	if len(letters) == 0 {
		defer c.HintAtNamesakes(cmd, r, id)
	}

	skipped := ""
	if done.Skipped > 0 {
		skipped = fmt.Sprintf(", and skipped %d that had gone meanwhile", done.Skipped)
	}
	return c.Printf(cmd.OutOrStdout(), done, "requeued %s%s.\n", render.Count(uint64(done.Requeued), "dead letter"), skipped)
}

func requeue(ctx context.Context, r *command.Client, id, letter string) (*wire.Sent, []byte, error) {
	path := mailboxPath(id, "/dead/"+url.PathEscape(letter)+"/requeue")
	return command.RequestJSON[wire.Sent](ctx, r, command.Request{Method: http.MethodPost, Path: path})
}

func isUnknownMessage(err error) bool {
	problem, ok := errors.AsType[*wire.Problem](err)
	return ok && problem.Code == wire.CodeMessageNotFound
}
