package query

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"strconv"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/notify"
	"github.com/rollcall/rollcall/internal/sdk/transport"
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
			notify.Latest(changed, change.Revision)
			return nil
		}))
	})
	if err := draw(ctx, changed); err != nil || cmd.Context().Err() != nil { // Ctrl-C is no error
		return err
	}
	return context.Cause(ctx)
}

// liveView prints a text again whenever it has changed. A terminal is cleared
// before each version. Elsewhere an empty line separates the versions, unless each
// version is one line of JSON.
type liveView struct {
	cmd         *cobra.Command
	terminal    bool
	oneLineEach bool
	sentences   bool   // the text is no table, so its lines may wrap
	last        []byte // the version that was printed last
}

// viewCommand is a command that prints one text, and with --watch each new version of it.
type viewCommand struct {
	command.Remote
	command.Consistency
	watch     bool
	sentences bool // see liveView
}

// viewFunc sends a query, writes the text to w, and returns the header of the first response.
// A watch must begin at the revision in that header: later changes may be missing in the text.
type viewFunc func(ctx context.Context, w io.Writer, query url.Values) (http.Header, error)

// show prints a view. With --watch it follows the changes of id, or of all ids if id is empty.
func (c *viewCommand) show(cmd *cobra.Command, r *command.Client, id string, view viewFunc) error {
	var first bytes.Buffer
	query := c.Query()
	header, err := view(cmd.Context(), &first, query)
	if err != nil {
		return err
	}
	command.WarnOfStaleness(cmd.ErrOrStderr(), header)
	if !c.watch {
		return render.PrintText(cmd.OutOrStdout(), first.Bytes())
	}
	live := liveView{cmd: cmd, terminal: render.IsTerminal(cmd.OutOrStdout()), oneLineEach: c.WantsJSON(), sentences: c.sentences}
	q := clientsdk.WatchQuery{ID: id, After: new(answerRevision(header))}
	return live.showUntilInterrupt(r, q, first.Bytes(), func(ctx context.Context, revision uint64) ([]byte, error) {
		var text bytes.Buffer
		query.Set("min_revision", strconv.FormatUint(revision, 10))
		_, err := view(ctx, &text, query)
		if id == "" || !transport.IsNotFound(err) {
			return text.Bytes(), err
		}
		// The cluster has forgotten the id or was bootstrapped again. The id may register again.
		if c.WantsJSON() {
			return nil, nil // there is no lease to print
		}
		return []byte(render.Printable("The cluster no longer knows "+id+".") + "\n"), nil
	})
}

// answerRevision returns the revision in the header of an answer, or 0 if a proxy
// has removed it.
func answerRevision(header http.Header) uint64 {
	revision, _ := strconv.ParseUint(header.Get(wire.HeaderRevision), 10, 64)
	return revision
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
				backoff.Sleep(ctx, burstDelay)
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
		backoff.Sleep(ctx, time.Second)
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
		if s.sentences {
			return render.DrawSentences(w, string(text))
		}
		return render.DrawScreen(w, string(text))
	}
	if again && !s.oneLineEach {
		text = append([]byte{'\n'}, text...)
	}
	return render.PrintText(w, text)
}
