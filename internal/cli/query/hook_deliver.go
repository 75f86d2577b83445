package query

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/webhook"
)

// deliverFunc makes one try to hand an event to a hook. nil confirms the event.
type deliverFunc func(context.Context, *hookEvent) error

// deliverToCommand runs a command line of the user. Nothing of an event is ever put into it.
func deliverToCommand(line string, conn *command.Connection, out, errOut io.Writer) deliverFunc {
	return func(ctx context.Context, e *hookEvent) error {
		var body bytes.Buffer
		if err := render.PrintJSON(&body, e); err != nil {
			return err
		}
		child, release := newHookProcess(ctx, line, conn.Environ(), e)
		defer release()
		child.Stdin, child.Stdout, child.Stderr = &body, out, errOut
		child.WaitDelay = time.Second // a process that it left in the background may hold the pipes
		err := child.Run()
		if child.ProcessState != nil && child.ProcessState.Success() {
			return nil // exit code 0 confirms, whatever became of the output
		}
		return fmt.Errorf("run the command: %w", err)
	}
}

// openTarget reads the URL of --post and the headers of --header-file.
func (h *hookFlags) openTarget() (target *webhook.Target, err error) {
	target = &webhook.Target{Transport: http.DefaultTransport}
	if target.URL, err = webhook.ParseURL(h.post); err != nil {
		return nil, exit.Usagef("--post: %w", err)
	}
	if h.headerFile != "" {
		if target.Header, err = webhook.ReadHeaders(h.headerFile); err != nil {
			return nil, exit.Usagef("--header-file: %w", err)
		}
	}
	return target, nil
}

// deliverToURL posts events as JSON.
func deliverToURL(target *webhook.Target) deliverFunc {
	return func(ctx context.Context, e *hookEvent) error {
		var body bytes.Buffer
		if err := render.PrintJSON(&body, e); err != nil {
			return err
		}
		header := http.Header{"Content-Type": {wire.TypeJSON}, "Idempotency-Key": {fmt.Sprintf(`"%d-%s"`, e.Revision, e.Type)}}
		return target.Post(ctx, header, body.Bytes())
	}
}
