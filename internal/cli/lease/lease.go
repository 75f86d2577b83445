// Package lease holds the commands that change leases: run, register, heartbeat, leave, drain
// and evict.
package lease

import (
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net"
	"net/netip"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/render"
)

// Commands returns the top-level commands of this package.
func Commands() []*cobra.Command {
	return []*cobra.Command{newRunCmd(), newRegisterCmd(), newHeartbeatCmd(), newLeaveCmd(), newDrainCmd(), newEvictCmd()}
}

// registerCommand is rollcall register.
type registerCommand struct {
	command.Connection
	command.Output
	registration
}

func newRegisterCmd() *cobra.Command {
	var c registerCommand
	cmd := &cobra.Command{
		Use:   "register [ID]",
		Short: "Register a lease by hand; without ID the cluster chooses one",
		Long: "Register a lease by hand. It ends after its TTL unless you renew it with rollcall heartbeat. To hold a lease for as\n" +
			"long as a command runs, use rollcall run.",
		Example: "  rollcall register web-1 --service web --address 10.0.0.5:8080 --ttl 1m",
		Args:    command.RequireArgs(0, 1, "[ID]"),
		RunE:    func(cmd *cobra.Command, args []string) error { return c.registerLease(cmd, args) },
	}
	c.Connection.AddFlags(cmd)
	c.Output.AddFlags(cmd)
	c.registration.addFlags(cmd)
	return cmd
}

// registerLease sends the registration with a random key. If an answer is lost,
// the repeated request is then recognized, and does not count as a new holder.
func (c *registerCommand) registerLease(cmd *cobra.Command, args []string) error {
	id, err := optionalID(args)
	if err != nil {
		return err
	}
	r, err := c.OpenClient()
	if err != nil {
		return err
	}
	defer r.Close()
	lease, err := c.registration.wireRegistration()
	if err != nil {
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
	fmt.Fprintf(w, "%s is registered: %sTTL %s, to be renewed every %s.\n",
		g.ID, render.IfWide(c.WantsWide(), "epoch %d, ", g.Epoch), render.Milliseconds(g.TTLMS), render.Milliseconds(g.HeartbeatEveryMS))
	switch {
	case g.ReplacedEpoch != 0 && c.WantsWide():
		fmt.Fprintf(w, "It took over from epoch %d.\n", g.ReplacedEpoch)
	case g.ReplacedEpoch != 0:
		fmt.Fprintln(w, "It took over from an earlier registration.")
	}
	fmt.Fprintf(w, "Next: rollcall heartbeat %s%s\n", g.ID, render.IfWide(c.WantsWide(), " --epoch %d --seq %d", g.Epoch, g.Seq+1))
	return nil
}

// optionalID returns the id that the user gave, or "" if the cluster is to choose
// one.
func optionalID(args []string) (string, error) {
	switch {
	case len(args) == 0:
		return "", nil
	case args[0] == "":
		return "", exit.Usagef("the id is empty: leave it out, and the cluster chooses one")
	default:
		return args[0], nil
	}
}

// registration holds the flags that describe the holder of a lease.
type registration struct {
	service, address string
	ttl              time.Duration
	tags             []string
	meta             map[string]string
}

func (r *registration) addFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&r.service, "service", "", "service that the lease belongs to")
	f.StringVar(&r.address, "address", "", "address of the holder: HOST:PORT, HOST or :PORT")
	f.DurationVar(&r.ttl, "ttl", 0, "how long the lease lives without a renewal (default: the cluster's, "+wire.DefaultTTL.String()+" unless configured)")
	f.StringArrayVar(&r.tags, "tag", nil, "tag of the lease; may be repeated")
	f.StringToStringVar(&r.meta, "meta", nil, "metadata of the lease, KEY=VALUE; may be repeated")
}

func (r *registration) wireRegistration() (*wire.Registration, error) {
	host, port, err := splitAddress(r.address)
	if err != nil {
		return nil, err
	}
	return &wire.Registration{
		Service: r.service, Address: host, Port: port,
		Tags: r.tags, Meta: r.meta, TTLMS: command.CeilMilliseconds(r.ttl),
	}, nil
}

// heartbeatCommand is rollcall heartbeat.
type heartbeatCommand struct {
	command.Connection
	command.Output
	epoch, seq uint64
}

func newHeartbeatCmd() *cobra.Command {
	var c heartbeatCommand
	cmd := &cobra.Command{
		Use:     "heartbeat ID",
		Short:   "Renew a lease by hand, once",
		Example: "  rollcall heartbeat web-1\n  rollcall heartbeat web-1 --epoch 3681569004873729 --seq 1",
		Args:    command.RequireArgs(1, 1, "ID"),
		RunE:    func(cmd *cobra.Command, args []string) error { return c.renewLease(cmd, args[0]) },
	}
	c.Connection.AddFlags(cmd)
	c.Output.AddFlags(cmd)
	cmd.Flags().Uint64Var(&c.epoch, "epoch", 0, "epoch of the lease (default: that of the live lease)")
	cmd.Flags().Uint64Var(&c.seq, "seq", 0, "number of this heartbeat in its epoch (default: one more than the last)")
	return cmd
}

func (c *heartbeatCommand) renewLease(cmd *cobra.Command, id string) error {
	r, err := c.OpenClient()
	if err != nil {
		return err
	}
	defer r.Close()
	if c.epoch == 0 || c.seq == 0 {
		if err := c.fillFromLease(cmd.Context(), r, id); err != nil {
			return err
		}
	}
	beat := wire.Heartbeat{Epoch: c.epoch, Seq: c.seq}
	n, body, err := command.RequestJSON[wire.Renewed](cmd.Context(), r, command.Request{Method: "POST", Path: command.LeasePath(id, "/heartbeat"), Body: beat})
	if err != nil {
		return err
	}
	if c.WantsJSON() {
		return render.PrintBody(cmd.OutOrStdout(), body)
	}
	result := "is renewed"
	if n.Duplicate {
		result = "was renewed with this seq before, and was not renewed again"
	}
	fmt.Fprintf(cmd.OutOrStdout(), "%s %s: %sseq %d, expires in %s.\n", n.ID, result, render.IfWide(c.WantsWide(), "epoch %d, ", n.Epoch), n.Seq, render.Milliseconds(n.ExpiresInMS))
	return nil
}

// fillFromLease sets a missing epoch or seq from the lease as the leader has it.
// If the user gave another epoch than the live one, the seq does not matter: the
// cluster refuses the heartbeat because of its epoch.
func (c *heartbeatCommand) fillFromLease(ctx context.Context, r *command.Client, id string) error {
	l, err := fetchLiveLease(ctx, r, id)
	if err != nil {
		return err
	}
	if c.epoch == 0 {
		c.epoch = l.Epoch
	}
	switch {
	case c.seq > 0:
	case c.epoch == l.Epoch:
		c.seq = l.Seq + 1
	default:
		c.seq = 1
	}
	return nil
}

// fetchLiveLease asks the leader for a lease, and fails if the lease has ended.
func fetchLiveLease(ctx context.Context, r *command.Client, id string) (*wire.Lease, error) {
	l, _, err := command.RequestJSON[wire.Lease](ctx, r, command.Request{
		Path: command.LeasePath(id, ""), Query: url.Values{"consistency": {"leader"}},
	})
	if err != nil {
		return nil, err
	}
	if l.Certificate != nil {
		return nil, exit.NotAlivef("%s", command.EndedText(id, l.State))
	}
	return l, nil
}

// endCommand is rollcall leave, by which a holder ends its lease, and rollcall
// evict, by which an operator ends the lease of any holder.
type endCommand struct {
	command.Connection
	command.Output
	epoch uint64
	evict bool
}

func newLeaveCmd() *cobra.Command {
	c := &endCommand{}
	cmd := c.newCmd("leave ID", "End a lease by hand, as its holder")
	cmd.Flags().Uint64Var(&c.epoch, "epoch", 0, "epoch of the lease (default: that of the live lease)")
	return cmd
}

func newEvictCmd() *cobra.Command {
	c := &endCommand{evict: true}
	return c.newCmd("evict ID", "End a lease as an operator, whatever its holder does")
}

func (c *endCommand) newCmd(use, short string) *cobra.Command {
	cmd := &cobra.Command{
		Use:   use,
		Short: short,
		Args:  command.RequireArgs(1, 1, "ID"),
		RunE:  func(cmd *cobra.Command, args []string) error { return c.endLease(cmd, args[0]) },
	}
	c.Connection.AddFlags(cmd)
	c.Output.AddFlags(cmd)
	return cmd
}

func (c *endCommand) endLease(cmd *cobra.Command, id string) error {
	r, err := c.OpenClient()
	if err != nil {
		return err
	}
	defer r.Close()
	query, err := c.query(cmd.Context(), r, id)
	if err != nil {
		return err
	}
	certificate, body, err := command.RequestJSON[wire.Certificate](cmd.Context(), r, command.Request{Method: "DELETE", Path: command.LeasePath(id, ""), Query: query})
	if err != nil {
		return err
	}
	return c.printCertificate(cmd.OutOrStdout(), certificate, body)
}

func (c *endCommand) query(ctx context.Context, r *command.Client, id string) (url.Values, error) {
	if c.evict {
		return url.Values{"evict": {"true"}}, nil
	}
	if c.epoch == 0 {
		l, err := fetchLiveLease(ctx, r, id)
		if err != nil {
			return nil, err
		}
		c.epoch = l.Epoch
	}
	return url.Values{"epoch": {strconv.FormatUint(c.epoch, 10)}}, nil
}

func (c *endCommand) printCertificate(w io.Writer, certificate *wire.Certificate, body []byte) error {
	if c.WantsJSON() {
		return render.PrintBody(w, body)
	}
	fmt.Fprintf(w, "%s has ended: %s%s.\n", certificate.ID, render.Cause(certificate.Cause),
		render.IfWide(c.WantsWide(), ", epoch %d, revision %d", certificate.Epoch, certificate.Revision))
	return nil
}

// drainCommand is rollcall drain.
type drainCommand struct {
	command.Connection
	command.Output
	epoch uint64
	undo  bool
}

func newDrainCmd() *cobra.Command {
	var c drainCommand
	cmd := &cobra.Command{
		Use:   "drain ID",
		Short: "Mark a lease as draining: alive, but clients should send it no new work",
		Args:  command.RequireArgs(1, 1, "ID"),
		RunE:  func(cmd *cobra.Command, args []string) error { return c.drainLease(cmd, args[0]) },
	}
	c.Connection.AddFlags(cmd)
	c.Output.AddFlags(cmd)
	cmd.Flags().Uint64Var(&c.epoch, "epoch", 0, "epoch of the lease (default: that of the live lease)")
	cmd.Flags().BoolVar(&c.undo, "undo", false, "mark the lease as alive again")
	return cmd
}

func (c *drainCommand) drainLease(cmd *cobra.Command, id string) error {
	r, err := c.OpenClient()
	if err != nil {
		return err
	}
	defer r.Close()
	if c.epoch == 0 {
		l, err := fetchLiveLease(cmd.Context(), r, id)
		if err != nil {
			return err
		}
		c.epoch = l.Epoch
	}
	state := "draining"
	if c.undo {
		state = "alive"
	}
	patch := wire.Patch{Epoch: c.epoch, State: &state}
	l, body, err := command.RequestJSON[wire.Lease](cmd.Context(), r, command.Request{Method: "PATCH", Path: command.LeasePath(id, ""), Body: patch})
	if err != nil {
		return err
	}
	if c.WantsJSON() {
		return render.PrintBody(cmd.OutOrStdout(), body)
	}
	fmt.Fprintf(cmd.OutOrStdout(), "%s is %s%s.\n", l.ID, l.State, render.IfWide(c.WantsWide(), ": epoch %d, revision %d", l.Epoch, l.Revision))
	return nil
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
