package query

import (
	"bytes"
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/render"
)

// How often --watch redraws the screen.
const (
	minDrawInterval = 250 * time.Millisecond // more often nobody could read it
	maxDrawInterval = 2 * time.Second        // so that the ages on the screen stay about right
	burstDelay      = 200 * time.Millisecond // wait after a change, so that changes that come together are shown at once
)

// drawWhileWatching runs a watch in the background while draw runs, and sends draw
// the revision of the newest change. If the watch ends, the context of draw is
// canceled. It returns when draw does.
func drawWhileWatching(cmd *cobra.Command, r *command.Client, q clientsdk.WatchQuery, draw func(ctx context.Context, changed <-chan uint64) error) error {
	ctx, cancel := context.WithCancelCause(cmd.Context())
	var watcher sync.WaitGroup
	defer watcher.Wait()
	defer cancel(nil)
	changed := make(chan uint64, 1)
	watcher.Go(func() {
		cancel(watchChanges(ctx, r, cmd.ErrOrStderr(), q, func(change *clientsdk.Change) error {
			replaceRevision(changed, change.Revision)
			return nil
		}))
	})
	if err := draw(ctx, changed); err != nil {
		return err
	}
	return watchError(cmd.Context(), ctx)
}

// watchError returns the error that ended the watch, or nil if the user ended the
// command with Ctrl-C.
func watchError(commandCtx, watchCtx context.Context) error {
	if commandCtx.Err() != nil {
		return nil
	}
	return context.Cause(watchCtx)
}

// replaceRevision sends a revision on a channel that holds one. An older revision
// that nobody has received yet is dropped.
func replaceRevision(changed chan uint64, revision uint64) {
	select {
	case <-changed:
	default:
	}
	changed <- revision
}

// liveView prints a text again whenever it has changed. A terminal is cleared
// before each version. Elsewhere an empty line separates the versions, unless each
// version is one line of JSON.
type liveView struct {
	cmd         *cobra.Command
	terminal    bool
	oneLineEach bool
	last        []byte // the version that was printed last
}

func newLiveView(cmd *cobra.Command, lines bool) *liveView {
	return &liveView{cmd: cmd, terminal: render.IsTerminal(cmd.OutOrStdout()), oneLineEach: lines}
}

// textFetcher returns the text as of this revision or a later one.
type textFetcher func(ctx context.Context, revision uint64) ([]byte, error)

// showUntilInterrupt prints text, and a new version from fetch after each change,
// until Ctrl-C. On a terminal it also redraws every maxDrawInterval, because the
// ages in the text grow. The query q must begin after the revision of text, so that
// the watch sends changes only and no list of who is alive.
func (s *liveView) showUntilInterrupt(r *command.Client, q clientsdk.WatchQuery, text []byte, fetch textFetcher) error {
	if err := s.showText(text); err != nil {
		return err
	}
	return drawWhileWatching(s.cmd, r, q, func(ctx context.Context, changed <-chan uint64) error {
		tick := time.NewTicker(maxDrawInterval)
		defer tick.Stop()
		ages := tick.C
		if !s.terminal || s.oneLineEach {
			ages = nil
		}
		for revision := uint64(0); ; {
			select {
			case revision = <-changed:
				command.Sleep(ctx, burstDelay)
				revision = newestRevision(changed, revision)
			case <-ages:
			case <-ctx.Done():
				return nil
			}
			if err := s.refreshText(ctx, revision, changed, fetch); err != nil {
				return err
			}
		}
	})
}

// newestRevision returns the revision that waits in the channel, or else the given
// one.
func newestRevision(changed <-chan uint64, revision uint64) uint64 {
	select {
	case revision = <-changed:
	default:
	}
	return revision
}

// refreshText fetches the text and prints it. While there is no quorum or no node
// answers it tries again. If the watch reports a newer revision meanwhile, it asks
// for that one: a cluster that was founded anew may never reach the old revision.
func (s *liveView) refreshText(ctx context.Context, revision uint64, changed <-chan uint64, fetch textFetcher) error {
	for ctx.Err() == nil {
		text, err := fetch(ctx, revision)
		switch {
		case err == nil:
			return s.showText(text)
		case ctx.Err() != nil:
			return nil
		case !clientsdk.IsRetryable(err):
			return err
		}
		fmt.Fprintln(s.cmd.ErrOrStderr(), "rollcall: trying again:", err)
		command.Sleep(ctx, time.Second)
		revision = newestRevision(changed, revision)
	}
	return nil
}

// showText prints a text, unless it is empty or the same as the last one.
func (s *liveView) showText(text []byte) error {
	again := s.last != nil
	if again && (len(text) == 0 || bytes.Equal(s.last, text)) {
		return nil
	}
	s.last = text
	w := s.cmd.OutOrStdout()
	if s.terminal && !s.oneLineEach {
		return render.DrawScreen(w, string(text))
	}
	if again && !s.oneLineEach {
		text = append([]byte{'\n'}, text...)
	}
	return render.PrintText(w, text)
}
