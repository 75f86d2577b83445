// Package doctor holds the commands that diagnose a cluster or a node: doctor and healthcheck.
package doctor

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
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
	"github.com/rollcall/rollcall/internal/sdk/credentials"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// Commands returns the top-level commands of this package.
func Commands() []*cobra.Command {
	return []*cobra.Command{newDoctorCmd(), newHealthcheckCmd()}
}

// The verdicts of a finding.
const (
	verdictOK   = "ok"
	verdictWarn = "warn"
	verdictFail = "fail"
)

// finding is the result of one check.
type finding struct {
	Verdict string `json:"verdict"`
	Check   string `json:"check"`
	Found   string `json:"found"`
	Do      string `json:"do,omitempty"` // what the operator should do
}

// doctorCommand is rollcall doctor.
type doctorCommand struct {
	command.Connection
	command.Output
	dataDir string
	bundle  bundleFlags
}

func newDoctorCmd() *cobra.Command {
	var c doctorCommand
	cmd := &cobra.Command{
		Use:   "doctor",
		Short: "Diagnose the cluster and suggest fixes; exit code 1 if a check fails, 4 without a leader",
		RunE:  c.examineCluster,
	}
	c.Connection.AddFlags(cmd)
	c.Output.AddFlags(cmd)
	c.bundle.AddFlags(cmd)
	cmd.Flags().StringVar(&c.dataDir, "data-dir", "", "also check the data directory of a node on this machine")
	return cmd
}

func (c *doctorCommand) examineCluster(cmd *cobra.Command, _ []string) error {
	ctx, out := cmd.Context(), cmd.OutOrStdout()
	if c.bundle.file != "" {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, bundleTimeout)
		defer cancel()
	}
	if c.bundle.file == standardOutput {
		out = cmd.ErrOrStderr()
	}
	e, err := c.queryNodes(ctx)
	if err != nil {
		return err
	}
	e.agentsUnlisted = c.queryAgents(ctx, e)
	var local []finding
	if c.dataDir != "" {
		local = checkDataDir(c.dataDir)
	}
	findings := append(e.findings(), local...)
	if err := c.printFindings(out, findings, e.clusterView()); err != nil {
		return err
	}
	if c.bundle.file != "" {
		if err := c.writeBundle(cmd, e, local); err != nil {
			return err
		}
	}
	return doctorError(findings, e)
}

// openEndpoint returns a client for one endpoint. One client for all would ask another
// endpoint if this one fails.
func (c *doctorCommand) openEndpoint(addr string) (*command.Client, error) {
	config := c.ClientConfig()
	config.Endpoints = []string{addr}
	config.Retry = clientsdk.Retry{Tries: 1}
	return command.NewClient(config)
}

func (c *doctorCommand) askEndpoint(ctx context.Context, addr string) (*endpointReport, error) {
	r, err := c.openEndpoint(addr)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return queryEndpoint(ctx, addr, r), nil
}

// queryNodes asks every endpoint that the user named, and then all other nodes that
// these know.
func (c *doctorCommand) queryNodes(ctx context.Context) (*examination, error) {
	// The error about a single endpoint quotes it, and a comma may have split a password.
	all, err := c.OpenClient()
	if err != nil {
		return nil, err
	}
	all.Close()

	e := newExamination()
	for _, addr := range c.Addr {
		v, err := c.askEndpoint(ctx, addr)
		if err != nil {
			return nil, err
		}
		e.addReport(v)
	}
	scheme := "http://"
	if c.HasPin() || slices.ContainsFunc(e.reports, c.reachedOverTLS) {
		scheme = "https://"
	}
	for _, n := range e.unaskedNodes() {
		addr := scheme + n.HTTPAddr
		v, err := c.askEndpoint(ctx, addr)
		if err != nil {
			continue
		}
		v.knownAs = n.ID
		e.refused[n.ID] = command.ExplainRefusal(v.err) != nil
		switch {
		case (e.refused[n.ID] || v.starting != nil) && c.namesEndpoint(addr): // it has its finding already
		case v.err == nil || n.Gossip == "alive" || e.refused[n.ID]: // that a dead node does not answer is no finding of its own
			e.addReport(v)
		}
	}
	return e, nil
}

// namesEndpoint reports whether the user named this URL, with or without scheme and port.
func (c *doctorCommand) namesEndpoint(addr string) bool {
	resolved, err := credentials.Of(c.ClientConfig())
	return err == nil && slices.Contains(resolved.Endpoints(), addr)
}

// reachedOverTLS reports whether a node with a secret has answered over TLS. Without a secret
// the TLS is most likely that of a proxy.
func (c *doctorCommand) reachedOverTLS(v *endpointReport) bool {
	return v.hasSecret() && (c.CACert != "" || strings.HasPrefix(v.addr, "https://"))
}

func (c *doctorCommand) printFindings(w io.Writer, findings []finding, view *wire.Cluster) error {
	if c.WantsJSON() {
		result := map[string]any{"findings": findings}
		if view != nil && view.History != nil {
			result["history"] = view.History
		}
		return render.PrintJSON(w, result)
	}
	for _, f := range findings {
		fmt.Fprintf(w, "%-4s  %-12s  %s\n", f.Verdict, f.Check, render.Printable(f.Found))
		if f.Do != "" {
			fmt.Fprintf(w, "%20s→ %s\n", "", f.Do)
		}
	}
	return nil
}

// doctorError returns the error that the command ends with: nil if no check failed.
func doctorError(findings []finding, e *examination) error {
	failed := 0
	for _, f := range findings {
		if f.Verdict == verdictFail {
			failed++
		}
	}
	switch {
	case failed == 0:
		return nil
	case e.lacksLeader():
		return exit.WithCode(exit.NoQuorum, fmt.Errorf("%s failed, and no leader is known", render.Count(uint64(failed), "check")))
	default:
		return fmt.Errorf("%s failed", render.Count(uint64(failed), "check"))
	}
}

// endpointReport holds the answers of one endpoint.
type endpointReport struct {
	addr     string
	knownAs  string // id of the node, if the user did not name this endpoint but other nodes did
	node     string // id of the node that answered
	version  string // of that node; "" if it did not say
	err      error  // set if no node answered
	starting error  // set if the process responds, but its node does not run yet
	unready  error  // why the node is not ready; nil if it is

	took      time.Duration // how long the first answer took
	skew      time.Duration // how far the node's clock is ahead of this machine's, to about a second
	leader    string        // id of the leader, as the node knows it
	staleness int64         // how far the node is behind the leader, in milliseconds
	cluster   *wire.Cluster // the cluster as the node sees it; nil if it did not say
	unseen    error         // why cluster is nil

	settings map[string]string // nil if the node did not say

	failing      []wire.FailingTask
	impaired     []wire.FailingTask
	tasksUnknown error // why the node did not say which tasks fail

	backups      *backupStatus // nil if the node makes none, or did not say
	foreignNodes uint64        // nodes of another cluster that it sees
	reloadFailed bool
	cpu          cpuStatus
	receivers    *float64           // their hash; nil if the node did not say
	templates    map[string]float64 // the hashes of template files, by receiver
	slowMetrics  bool               // the six fields above are unknown, because the scrape timed out

	access    *wire.Access          // nil if the node did not say
	unsecured wire.UnsecuredClients // of a node that does not require tokens yet, or has several secrets
	unlisted  error                 // why unsecured is missing
	tlsExpiry wire.Time             // of the certificate that the endpoint presented
}

// queryEndpoint asks a node how stale, how ready and in which cluster it is.
func queryEndpoint(ctx context.Context, addr string, r *command.Client) *endpointReport {
	v := &endpointReport{addr: addr, staleness: wire.Unknown}
	started := time.Now()
	_, header, err := r.Call(ctx, command.Request{Path: wire.PathServices, Query: url.Values{"limit": {"1"}}})
	v.took = time.Since(started)
	if header == nil || isFromProxy(err) || command.ExplainRefusal(err) != nil {
		v.err = err
		return v
	}
	v.queryAccess(ctx, r)
	if clientsdk.IsDenied(err) {
		v.err = err
		return v
	}
	v.readHeader(header, started.Add(v.took/2))
	_, _, v.unready = r.Call(ctx, command.Request{Path: "/readyz"})
	v.queryTasks(ctx, r)
	if v.node == "" && errors.Is(v.tasksUnknown, wire.CodeTooStale) { // a running node always names itself
		return &endpointReport{addr: addr, starting: v.tasksUnknown, staleness: wire.Unknown}
	}
	v.cluster, _, v.unseen = command.RequestJSON[wire.Cluster](ctx, r, command.Request{Path: wire.PathCluster})
	if v.cluster != nil {
		v.queryMetrics(ctx, r)
		v.querySettings(ctx, r)
	}
	return v
}

// isFromProxy reports whether err is the answer of a proxy before the nodes.
func isFromProxy(err error) bool {
	_, ok := errors.AsType[*transport.StatusError](err)
	return ok
}

func (v *endpointReport) readHeader(h http.Header, at time.Time) {
	v.node, v.leader = h.Get(wire.HeaderNode), h.Get(wire.HeaderLeader)
	if ms, err := strconv.ParseInt(h.Get(wire.HeaderStaleness), 10, 64); err == nil {
		v.staleness = ms
	}
	if date, err := http.ParseTime(h.Get("Date")); err == nil {
		// Date has whole seconds only, so half a second more is the best guess.
		v.skew = date.Add(500 * time.Millisecond).Sub(at)
	}
}

// examination holds the answers of all endpoints.
type examination struct {
	reports []*endpointReport
	nodes   map[string]*endpointReport // by node id
	refused map[string]bool            // by node id: it answers, but TLS or the token fails

	agents         []agentReport
	agentsUnlisted error // why agents is incomplete
	moreNamespaces bool  // there are namespaces whose agents were not listed
}

func newExamination() *examination {
	return &examination{nodes: make(map[string]*endpointReport), refused: make(map[string]bool)}
}

func (e *examination) addReport(v *endpointReport) {
	e.reports = append(e.reports, v)
	if v.node != "" && e.nodes[v.node] == nil {
		e.nodes[v.node] = v
	}
}

// unaskedNodes returns the nodes that the cluster knows and that have not been asked yet.
func (e *examination) unaskedNodes() (nodes []wire.Node) {
	if c := e.clusterView(); c != nil {
		for _, n := range c.Nodes {
			if e.nodes[n.ID] == nil && n.HTTPAddr != "" {
				nodes = append(nodes, n)
			}
		}
	}
	return nodes
}

// clusterView returns the cluster as a node sees it that knows a leader. If no node
// knows one, the view of any member will do.
func (e *examination) clusterView() (view *wire.Cluster) {
	for _, v := range e.reports {
		if v.cluster != nil && (view == nil || view.Leader == "" && v.cluster.Leader != "" || view.ClusterID == "" && v.cluster.ClusterID != "") {
			view = v.cluster
		}
	}
	return view
}

// lacksLeader reports whether nodes answer, but none knows a leader.
func (e *examination) lacksLeader() bool {
	for _, v := range e.reports {
		if v.leader != "" {
			return false
		}
	}
	return len(e.nodes) > 0
}
