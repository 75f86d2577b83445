// Package lease holds the commands that change leases: run, lock, register, heartbeat, ping,
// leave, drain, drains, meta and evict.
package lease

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"net"
	"net/http"
	"net/netip"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/sdk/call"
	"github.com/rollcall/rollcall/internal/sdk/private"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// Commands returns the top-level commands of this package.
func Commands() []*cobra.Command {
	return []*cobra.Command{newRunCmd(), newLockCmd(), newRegisterCmd(), newHeartbeatCmd(), newPingCmd(), newLeaveCmd(), newWaitCmd(), newDrainCmd(), newDrainsCmd(), newMetaCmd(), newEvictCmd()}
}

// registerCommand is rollcall register.
type registerCommand struct {
	command.Remote
	registration
}

func newRegisterCmd() *cobra.Command {
	var c registerCommand
	return c.Bind(&cobra.Command{
		Use:        "register [ID]",
		Short:      "Register a lease manually; without ID the cluster generates one",
		SuggestFor: []string{"add", "create", "grant", "put", "lease"},
		Long: `Register a lease manually. It expires after its TTL unless you renew it with rollcall heartbeat. To hold a lease for as
long as a command runs, use rollcall run. With --parent and without --ttl it needs no renewals, and ends with its parent.`,
		Example: "  rollcall register web-1 --service web --address 10.0.0.5:8080 --ttl 1m\n" +
			"  rollcall register sensor-7 --service sensor --parent gateway-1",
	}, c.registerLease, &c.registration)
}

// registerLease sends the registration with a random key. If an answer is lost,
// the repeated request is then recognized, and does not count as a new holder.
func (c *registerCommand) registerLease(cmd *cobra.Command, r *command.Client, args []string) error {
	id := cmp.Or(args...)
	if len(args) > 0 && id == "" {
		return exit.Usagef("the id is empty: leave it out, and the cluster chooses one")
	}
	lease, err := c.registration.wireRegistration()
	if err != nil {
		return err
	}
	if lease.Parent, err = c.findParent(cmd.Context(), r); err != nil {
		return err
	}
	g, err := r.Grant(cmd.Context(), id, *lease, clientsdk.GrantOptions{Key: rand.Text()})
	if err != nil {
		return err
	}
	w := cmd.OutOrStdout()
	if c.WantsJSON() {
		return render.PrintJSON(w, g)
	}
	renewal := fmt.Sprintf("TTL %s, to be renewed every %s", render.Milliseconds(g.TTLMS), render.Milliseconds(g.HeartbeatEveryMS))
	needsRenewal := lease.Parent == nil || lease.TTLMS != 0
	if !needsRenewal {
		renewal = "it needs no renewals, and ends with " + lease.Parent.ID
	}
	fmt.Fprintf(w, "%s is registered: %s%s.\n", g.ID, c.IfWide("epoch %d, ", g.Epoch), renewal)
	switch {
	case g.ReplacedEpoch != 0 && c.WantsWide():
		fmt.Fprintf(w, "It took over from epoch %d.\n", g.ReplacedEpoch)
	case g.ReplacedEpoch != 0:
		fmt.Fprintln(w, "It took over from an earlier registration.")
	}
	if needsRenewal {
		target := command.ShellWord(g.ID)
		if c.Namespace() != wire.DefaultNS {
			target += " --ns " + command.ShellWord(c.Namespace())
		}
		fmt.Fprintf(w, "Next: rollcall heartbeat %s%s\n", target, c.IfWide(" --epoch %d --seq %d", g.Epoch, g.Seq+1))
	}
	return nil
}

// registration holds the flags that describe the holder of a lease.
type registration struct {
	service, address string
	ttl              time.Duration
	tags             []string
	meta             map[string]string
	owner            string
	parentLease      wire.Parent
	parentOwner      string // if findParent has read the parent
}

func (r *registration) AddFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&r.service, "service", "", "service that the lease belongs to")
	f.StringVar(&r.address, "address", "", "address of the holder: HOST:PORT, HOST or :PORT")
	f.DurationVar(&r.ttl, "ttl", 0, "time after which the lease expires unless it is renewed (default: the cluster's, "+wire.DefaultTTL.String()+" unless configured)")
	f.StringArrayVar(&r.tags, "tag", nil, "tag of the lease; may be repeated")
	f.StringToStringVar(&r.meta, "meta", nil, "metadata of the lease, KEY=VALUE; may be repeated")
	f.StringVar(&r.owner, "owner", "", "person to whom the lease belongs (default: the owner of the parent, or none)")
	f.StringVar(&r.parentLease.ID, "parent", "", "id of the lease with which this one ends")
	f.Uint64Var(&r.parentLease.Epoch, "parent-epoch", 0, "epoch of the parent (default: the epoch of the live lease)")
	command.RefuseEmpty(cmd, "owner", "parent")
}

// findParent returns the parent that the flags name, or nil.
func (r *registration) findParent(ctx context.Context, client *command.Client) (*wire.Parent, error) {
	switch parent := r.parentLease; {
	case parent == wire.Parent{}:
		return nil, nil
	case parent.ID == "":
		return nil, exit.Usagef("--parent-epoch needs --parent")
	case parent.Epoch != 0:
		return &parent, nil
	}
	l, err := fetchLiveLease(ctx, client, r.parentLease.ID)
	if err != nil {
		return nil, fmt.Errorf("--parent: %w", err)
	}
	r.parentOwner = l.Owner
	return &wire.Parent{ID: l.ID, Epoch: l.Epoch}, nil
}

func (r *registration) wireRegistration() (*wire.Registration, error) {
	host, port, err := splitAddress(r.address)
	if err != nil {
		return nil, err
	}
	return &wire.Registration{
		Service: r.service, Address: host, Port: port,
		Tags: r.tags, Meta: r.meta, TTLMS: command.CeilMilliseconds(r.ttl), Owner: r.owner,
	}, nil
}

// heartbeatCommand is rollcall heartbeat.
type heartbeatCommand struct {
	command.Remote
	beat wire.Heartbeat
}

const epochUsage = "epoch of the lease (default: the epoch of the live lease)"

func newHeartbeatCmd() *cobra.Command {
	var c heartbeatCommand
	cmd := c.Bind(&cobra.Command{
		Use:        "heartbeat ID",
		Short:      "Renew a lease once",
		SuggestFor: []string{"renew", "keepalive", "keep-alive", "lease"},
		Example:    "  rollcall heartbeat web-1\n  rollcall heartbeat web-1 --epoch 3681569004873729 --seq 1",
	}, c.renewLease)
	cmd.Flags().Uint64Var(&c.beat.Epoch, "epoch", 0, epochUsage)
	cmd.Flags().Uint64Var(&c.beat.Seq, "seq", 0, "sequence number of this heartbeat in its epoch (default: the last one plus 1)")
	return cmd
}

// renewLease takes a missing epoch or seq from the lease as the leader has it. If the user
// gave another epoch than the live one, the seq does not matter: the cluster refuses the
// heartbeat because of its epoch.
func (c *heartbeatCommand) renewLease(cmd *cobra.Command, r *command.Client, args []string) error {
	if c.beat.Epoch == 0 || c.beat.Seq == 0 {
		l, err := fetchLiveLease(cmd.Context(), r, args[0])
		if err != nil {
			return err
		}
		c.beat.Epoch = cmp.Or(c.beat.Epoch, l.Epoch)
		next := uint64(1)
		if c.beat.Epoch == l.Epoch {
			next = l.Seq + 1
		}
		c.beat.Seq = cmp.Or(c.beat.Seq, next)
	}
	n, body, err := command.RequestJSON[wire.Renewed](cmd.Context(), r, command.Request{Method: "POST", Path: command.LeasePath(args[0], "/heartbeat"), Body: c.beat})
	if err != nil {
		return err
	}
	result := "is renewed"
	if n.Duplicate {
		result = "was renewed with this seq before, and was not renewed again"
	}
	return c.Printf(cmd.OutOrStdout(), body, "%s %s: %sseq %d, expires in %s.\n", n.ID, result, c.IfWide("epoch %d, ", n.Epoch), n.Seq, render.Milliseconds(n.ExpiresInMS))
}

// fetchLiveLease asks the leader for a lease. If the lease has ended, it returns it with an error.
func fetchLiveLease(ctx context.Context, r *command.Client, id string) (*wire.Lease, error) {
	l, _, err := command.RequestJSON[wire.Lease](ctx, r, command.Request{
		Path: command.LeasePath(id, ""), Query: url.Values{"consistency": {"leader"}},
	})
	if err != nil {
		return nil, err
	}
	if l.Certificate != nil {
		return l, exit.NotAlivef("%s", command.EndedText(id, l.State))
	}
	return l, nil
}

// changeCommand is rollcall leave or evict.
type changeCommand struct {
	command.Remote
	epoch  uint64
	failed bool
	reason string
}

// withEpoch returns run with the live lease's epoch in place of a missing --epoch.
func (c *changeCommand) withEpoch(run command.RunFunc) command.RunFunc {
	return func(cmd *cobra.Command, r *command.Client, args []string) error {
		if c.epoch == 0 {
			l, err := fetchLiveLease(cmd.Context(), r, args[0])
			if err != nil {
				return err
			}
			c.epoch = l.Epoch
		}
		return run(cmd, r, args)
	}
}

func newLeaveCmd() *cobra.Command {
	var c changeCommand
	cmd := c.Bind(&cobra.Command{
		Use:        "leave ID",
		Short:      "Release a lease as its holder",
		SuggestFor: []string{"deregister", "unregister", "rm", "remove", "delete", "del", "revoke"},
		Long:       "Release a lease as its holder. For a pinged job that has died, this retires the job, so that it is no longer missed.",
		Example:    "  rollcall leave web-1\n  rollcall leave web-1 --failed --reason 'out of memory'",
	}, c.leave)
	cmd.Flags().BoolVar(&c.failed, "failed", false, "the holder has failed: its end counts as a death")
	cmd.Flags().StringVar(&c.reason, "reason", "", "with --failed: why, for the end record; cut to 256 bytes")
	cmd.Flags().Uint64Var(&c.epoch, "epoch", 0, epochUsage+"; required for the holder of a lock")
	return cmd
}

func (c *changeCommand) leave(cmd *cobra.Command, r *command.Client, args []string) (err error) {
	if c.reason != "" && !c.failed {
		return exit.Usagef("--reason needs --failed: only a failure has a reason")
	}
	if c.epoch == 0 {
		if c.epoch, err = c.epochToLeave(cmd.Context(), r, args[0]); err != nil {
			return err
		}
	}
	lockNote := func(end *wire.Certificate) string {
		if end.Cause != "left" { // with another cause, a release succeeds only if it frees a blocked slot
			return "Its slot of the lock is free.\n"
		}
		if c.failed && !end.Failed {
			fmt.Fprintln(cmd.ErrOrStderr(), "rollcall: the failure was not recorded: the lease had left before")
		}
		return ""
	}

	query := url.Values{"epoch": {strconv.FormatUint(c.epoch, 10)}}
	if c.failed {
		query.Set("failed", "true")
		query.Set("reason", wire.FitReason(c.reason))
	}
	return c.endLease(cmd, r, args[0], query, lockNote)
}

// pingWithoutHost pings a job for an operator, on whose machine the job does not run.
func pingWithoutHost(ctx context.Context, r *command.Client, id string) (*wire.Lease, error) {
	k := transport.Call{Method: http.MethodPost, Path: call.LeasePath(id) + "/ping", Repeat: true}
	return call.JSON[wire.Lease](ctx, private.Of(r.Client), k, nil, call.Options{})
}

// epochToLeave returns the epoch of a live lease. It refuses the holder of a lock, whose release
// would let the next one start while it still runs. A pinged job that has died is pinged first,
// since only a live lease can leave.
func (c *changeCommand) epochToLeave(ctx context.Context, r *command.Client, id string) (uint64, error) {
	l, err := fetchLiveLease(ctx, r, id)
	if job := r.JobOf(ctx, l); !c.failed && (job.Declared || job.State == wire.JobPaused || job.State == wire.JobWaiting) {
		return 0, exit.Usagef("the job %s would outlast its lease: use rollcall jobs retire %s%s", id, command.ShellWord(id), command.NSFlag(job.NS))
	}
	if l != nil && !c.failed && isDeadJob(l.Certificate) {
		if l, err = pingWithoutHost(ctx, r, id); err != nil {
			return 0, fmt.Errorf("retire %s: %w", id, err)
		}
		return l.Epoch, nil
	}
	if err != nil && exit.Code(err) != exit.NotAlive {
		return 0, err
	}
	lock, lockErr := r.LockOf(ctx, id)
	target := command.ShellWord(id) + command.NSFlag(lock.NS)
	blocked := slices.IndexFunc(lock.Blocked, func(slot wire.BlockedSlot) bool { return slot.ID == id })
	switch {
	case err != nil && blocked >= 0:
		return 0, fmt.Errorf("%w. Its slot of the lock is still blocked: if it has stopped, rollcall leave %s --epoch %d frees the slot", err, target, lock.Blocked[blocked].Epoch)
	case err != nil:
		return 0, err
	case clientsdk.IsRetryable(lockErr): // other errors come from a proxy that hides the locks
		return 0, lockErr
	case slices.ContainsFunc(lock.Holders, func(holder wire.Lease) bool { return holder.ID == id }):
		return 0, exit.Usagef("%s holds the lock %s, and the next holder would start while it still runs: use rollcall evict %s, or add --epoch %d if you know that it has stopped",
			id, lock.Name, target, l.Epoch)
	}
	return l.Epoch, nil
}

func isDeadJob(end *wire.Certificate) bool {
	return end != nil && end.Pinged && (end.Failed || end.Cause != "left")
}

func newEvictCmd() *cobra.Command {
	var c changeCommand
	return c.Bind(&cobra.Command{Use: "evict ID", Short: "End a lease as an operator, even while its holder renews it", SuggestFor: []string{"deregister", "unregister", "rm", "remove", "delete", "del", "revoke"}}, c.evict)
}

func (c *changeCommand) evict(cmd *cobra.Command, r *command.Client, args []string) error {
	err := c.endLease(cmd, r, args[0], url.Values{"evict": {"true"}}, func(end *wire.Certificate) string {
		lock, _ := r.LockOf(cmd.Context(), end.ID) // the eviction has succeeded in any case
		if !slices.ContainsFunc(lock.Blocked, func(slot wire.BlockedSlot) bool { return slot.Epoch == end.Epoch }) {
			return ""
		}
		return fmt.Sprintf("Its slot of the lock stays blocked until it has stopped, or for at most its TTL of %s.\n", render.Milliseconds(end.TTLMS))
	})
	return r.HintAtLock(cmd.Context(), args[0], err)
}

// endLease ends a lease. lockNote returns a line on what that means for a lock, or "".
func (c *changeCommand) endLease(cmd *cobra.Command, r *command.Client, id string, query url.Values, lockNote func(*wire.Certificate) string) error {
	end, body, err := command.RequestJSON[wire.Certificate](cmd.Context(), r, command.Request{Method: "DELETE", Path: command.LeasePath(id, ""), Query: query})
	if err != nil {
		return err
	}
	return c.Printf(cmd.OutOrStdout(), body, "%s has ended: %s%s.\n%s", end.ID, render.Cause(end), c.IfWide(", epoch %d, revision %d", end.Epoch, end.Revision), lockNote(end))
}

// splitAddress parses HOST:PORT, HOST or :PORT. An IPv6 address may have brackets, and must
// have them with a port. The SDK also accepts other addresses, such as URLs; here such a
// text is most likely a mistake.
func splitAddress(s string) (host string, port int, err error) {
	s = strings.TrimSpace(s)
	if ip, err := netip.ParseAddr(wire.BareHost(s)); err == nil {
		return ip.String(), 0, nil
	}
	if !strings.Contains(s, ":") {
		return s, 0, nil
	}
	host, text, err := net.SplitHostPort(s)
	if err != nil {
		return "", 0, exit.Usagef("address %q: want HOST:PORT, HOST or :PORT", s)
	}
	n, err := strconv.ParseUint(text, 10, 16)
	if err != nil {
		return "", 0, exit.Usagef("address %q: want a port of 0 to 65535", s)
	}
	return host, int(n), nil
}
