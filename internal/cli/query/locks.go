package query

import (
	"bytes"
	"context"
	"io"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/protocol/lockname"
	"github.com/rollcall/rollcall/internal/protocol/thing"
)

// locksCommand is rollcall locks.
type locksCommand struct{ viewCommand }

func newLocksCmd() *cobra.Command {
	var c locksCommand
	cmd := c.Bind(&cobra.Command{
		Use:   "locks [NAME]",
		Short: "List the locks in use, or show who holds one and who waits for it",
		Long: `List the locks in use. With NAME, show the holders of that lock, its blocked slots, and its waiters in order.
A slot is blocked while a holder may still be running after an eviction, a takeover or a restore.
The list has the key of a lock in place of a name that contains a space or a star. -o wide always has the key, and adds the names that differ.
With --watch the command runs until Ctrl-C: on a terminal it redraws the table, otherwise it prints the table again.`,
		Example:           "  rollcall locks\n  rollcall locks scheduler -o wide\n  rollcall locks scheduler --watch",
		ValidArgsFunction: command.CompleteFirst(command.CompleteLocks),
	}, c.run, &c.Consistency)
	cmd.Flags().BoolVar(&c.watch, "watch", false, "keep showing changes of the lock NAME until Ctrl-C")
	command.AddPreRun(cmd, func(cmd *cobra.Command) error {
		if c.watch { // only the SDK's log says that a watch has lost its connection
			c.PrintWarnings(cmd)
		}
		return nil
	})
	return cmd
}

func (c *locksCommand) run(cmd *cobra.Command, r *command.Client, args []string) error {
	switch {
	case len(args) == 0 && c.watch:
		return exit.Usagef("--watch needs the name of a lock")
	case len(args) == 0:
		return c.list(cmd, r)
	case args[0] == "":
		return exit.Usagef("the name is empty: leave it out to list all locks")
	case c.watch && len(c.Query()) > 0:
		return exit.Usagef("--watch excludes --consistency, --min-revision and --max-stale")
	}
	if err := lockname.Check(args[0]); err != nil {
		return exit.Usagef("%v", err)
	}
	// A watch begins with this request, too, so that it fails if the cluster is unreachable.
	body, header, err := r.Call(cmd.Context(), command.Request{Path: wire.PathLocks + "/" + url.PathEscape(lockname.Key(args[0])), Query: c.Query()})
	if err != nil {
		return err
	}
	command.WarnOfStaleness(cmd.ErrOrStderr(), header)
	if c.watch {
		return c.follow(cmd, r, args[0])
	}
	lock, err := command.DecodeResponse[wire.Lock](body)
	if err != nil {
		return err
	}

	if len(lock.Holders) == 0 {
		defer c.HintAtNamesakes(cmd, r, args[0], thing.Lock)
		defer command.Hint(cmd, func(ctx context.Context) []string { return hintAtTroubledLocks(ctx, r, args[0]) })
	}
	return c.Print(cmd.OutOrStdout(), body, lockPrinter(args[0], lock))
}

// hintAtTroubledLocks names the locks in trouble, or only the one with a name. A vacant lock looks like a free one.
func hintAtTroubledLocks(ctx context.Context, r *command.Client, name string) (hints []string) {
	query := url.Values{"kind": {thing.Lock}, "trouble": {"true"}}
	command.SetUnlessEmpty(query, "name", name)

	things, _ := r.ListThings(ctx, query)
	for i := range things {
		hints = append(hints, pointToStatus(&things[i]))
	}
	return hints
}

func (c *locksCommand) list(cmd *cobra.Command, r *command.Client) error {
	all := wire.LocksPage{Locks: []wire.LockSummary{}}
	query := c.Query()
	query.Set("limit", strconv.Itoa(wire.MaxLimit))
	pages, err := command.FetchPages(cmd.Context(), r, wire.PathLocks, query, func(page *wire.LocksPage) string {
		all.Locks = append(all.Locks, page.Locks...)
		return page.NextCursor
	})
	if err != nil {
		return err
	}
	command.WarnOfStaleness(cmd.ErrOrStderr(), pages.Header)

	defer c.HintAtScope(cmd, r, len(all.Locks), thing.Lock)

	var hints []string
	defer command.Hint(cmd, func(ctx context.Context) []string { return append(hintAtTroubledLocks(ctx, r, ""), hints...) })

	return c.Print(cmd.OutOrStdout(), pages.Result(all), func(w io.Writer, wide bool) error {
		const maxShown = 3
		hasNames := slices.ContainsFunc(all.Locks, func(l wire.LockSummary) bool { return l.LockName != "" })
		t := render.NewExtendedTable(w, wide && hasNames, []string{"LOCK", "WAITING", "BLOCKED", "HOLDERS"}, "NAME")
		for _, l := range all.Locks {
			holders := strings.Join(l.Holders, ",")
			if more := len(l.Holders) - maxShown; more > 0 && !wide {
				holders = strings.Join(l.Holders[:maxShown], ",") + " and " + strconv.Itoa(more) + " more"
			}

			lock := l.Name
			if !wide {
				lock, hints = command.LockCell(l.Name, l.LockName, hints)
			}
			t.AddRow(lock, strconv.Itoa(l.Waiting), strconv.Itoa(l.Blocked), holders, l.LockName)
		}
		return t.Print()
	})
}

// follow prints each state of a lock until Ctrl-C.
func (c *locksCommand) follow(cmd *cobra.Command, r *command.Client, name string) error {
	live := liveView{cmd: cmd, terminal: render.IsTerminal(cmd.OutOrStdout()), oneLineEach: c.WantsJSON()}
	for lock, err := range r.WatchLock(cmd.Context(), name) {
		if cmd.Context().Err() != nil {
			break
		}
		if err != nil {
			return err
		}
		var text bytes.Buffer
		if err := c.Print(&text, lock, lockPrinter(name, lock)); err != nil {
			return err
		}
		if err := live.showText(text.Bytes()); err != nil {
			return err
		}
	}
	return nil
}

// lockPrinter prints times rather than ages, because a watch redraws only after a change.
func lockPrinter(name string, lock *wire.Lock) func(w io.Writer, wide bool) error {
	return func(w io.Writer, wide bool) error {
		if len(lock.Holders)+len(lock.Blocked)+lock.Waiting == 0 {
			text := name + " is free"
			if lock.NS != wire.DefaultNS {
				text += " in namespace " + lock.NS
			}
			return render.PrintText(w, []byte(render.Printable(text)+".\n"))
		}
		t := render.NewWideTable(w, wide, "ID", "STATE", "EPOCH", "ADDRESS", "TTL", "QUEUED (UTC)", "META")
		add := func(leases []wire.Lease, state string) {
			for i := range leases {
				l := &leases[i]
				t.AddRow(l.ID, state, strconv.FormatUint(l.Epoch, 10), wire.FormatAddress(l.Address, l.Port), render.Milliseconds(l.TTLMS),
					render.MillisecondCell(l.GrantedAt), joinMeta(l.Meta))
			}
		}
		add(lock.Holders, "holding")
		for _, slot := range lock.Blocked {
			t.AddRow(slot.ID, "blocked for "+render.Milliseconds(slot.EndsInMS), strconv.FormatUint(slot.Epoch, 10), "", "", "", "")
		}
		add(lock.Waiters, "waiting")
		if err := t.Print(); err != nil || lock.Waiting <= len(lock.Waiters) {
			return err
		}
		return render.PrintText(w, []byte("and "+render.Count(uint64(lock.Waiting-len(lock.Waiters)), "more waiter")+"\n"))
	}
}

// joinMeta returns meta as --meta takes it, sorted by key.
func joinMeta(meta map[string]string) string {
	var pairs []string
	for _, key := range slices.Sorted(maps.Keys(meta)) {
		pairs = append(pairs, key+"="+meta[key])
	}
	return strings.Join(pairs, ",")
}
