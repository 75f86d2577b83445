package doctor

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"regexp"
	"sync"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/flagparse"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/lib/disk"
	"github.com/rollcall/rollcall/internal/lib/inherited"
	"github.com/rollcall/rollcall/internal/settings"
)

const (
	bundleTimeout  = time.Minute // for the checks, and again for collecting the files
	bundleParallel = 8           // nodes that are asked at once
	standardOutput = "-"

	leftOut = "secrets, tokens, ticket keys, messages, leases and their meta, the names of services, rooms and owners, and the addresses of clients"
	addLogs = "Logs are not included, since they can name leases and clients. Read them, and attach those of each node: " +
		"journalctl -u rollcall, docker compose logs or kubectl logs POD."
)

var errNoDebugAddr = errors.New("no debug address: start the node with --debug-addr, and give that address to doctor on the same machine")

// bundleFlags are the flags of a bundle for bug reports.
type bundleFlags struct {
	file       string
	debugAddrs []string
}

func (b *bundleFlags) AddFlags(cmd *cobra.Command) {
	f := cmd.Flags()
	f.StringVar(&b.file, "bundle", "", "also write a .tar.gz file for a bug report, without secrets or messages; - is standard output")
	f.StringSliceVar(&b.debugAddrs, "debug-addr", nil, "debug addresses of nodes on this machine, whose profiles go into the bundle (ROLLCALL_DEBUG_ADDR)")
	command.RefuseEmpty(cmd, "bundle")
	command.AddPreRun(cmd, b.check)
}

func (b *bundleFlags) check(cmd *cobra.Command) error {
	fd, isDescriptor := inherited.Descriptor(b.file)
	if isDescriptor && fd == inherited.Stdout {
		b.file = standardOutput // so that the findings go to standard error
	}
	switch info, err := os.Stat(b.file); {
	case b.file == "" && len(b.debugAddrs) > 0:
		return exit.Usagef("--debug-addr needs --bundle")
	case b.file == "":
		return nil
	case b.file == standardOutput && render.IsTerminal(cmd.OutOrStdout()):
		return exit.Usagef("a bundle is not text: name a file, or redirect standard output")
	case b.file != standardOutput && !isDescriptor && err == nil && !info.Mode().IsRegular():
		return exit.Usagef("%s is a directory or a device: name a file, such as rollcall-bundle.tar.gz", b.file)
	}
	if err := flagparse.ApplyEnvironment(cmd.Flags(), "debug-addr"); err != nil {
		return err
	}
	b.debugAddrs = command.TrimAll(b.debugAddrs)
	for _, addr := range b.debugAddrs {
		if err := settings.CheckDebugAddr(addr); err != nil {
			return err
		}
	}
	return nil
}

// writeBundle collects what the nodes give, and writes the bundle. It removes names from e.
func (c *doctorCommand) writeBundle(cmd *cobra.Command, e *examination, local []finding) error {
	a := &archive{manifest: manifest{
		MadeAt: time.Now().UTC().Truncate(time.Second), Version: cmd.Root().Version, Missing: []missingFile{}, LeftOut: leftOut, Logs: addLogs,
	}}
	e.removeNames()
	a.addJSON("findings.json", "the findings of rollcall doctor", map[string]any{"findings": append(e.findings(), local...)}, nil)
	c.collect(cmd.Context(), a, e)
	err := context.Cause(cmd.Context())
	switch _, isDescriptor := inherited.Descriptor(c.bundle.file); {
	case err != nil:
	case c.bundle.file == standardOutput:
		err = a.write(command.Private(cmd, cmd.OutOrStdout()))
	case isDescriptor:
		var f *os.File
		if f, err = inherited.OpenFile(c.bundle.file, os.O_WRONLY, 0); err == nil {
			err = errors.Join(a.write(command.Private(cmd, f)), f.Close())
		}
	default:
		err = disk.WriteFile(c.bundle.file, func(f *os.File) error { return a.write(f) }, nil)
	}
	if err != nil {
		return fmt.Errorf("the bundle was not written: %w", err)
	}
	printBundleSummary(cmd.ErrOrStderr(), c.bundle.file, &a.manifest)
	return nil
}

func printBundleSummary(w io.Writer, file string, m *manifest) {
	if file == standardOutput {
		file = "the bundle"
	}
	fmt.Fprintf(w, "\nWrote %s, with manifest.json and:\n", file)
	for _, f := range m.Files {
		fmt.Fprintf(w, "  %s\n", f.Name)
	}
	for _, f := range m.Missing {
		fmt.Fprintf(w, "Not collected: %s: %s\n", f.Name, render.Printable(f.Why))
	}
	fmt.Fprintf(w, "It leaves out %s. It does have the nodes' names, addresses and paths, and may name namespaces.\n%s\n", leftOut, addLogs)
}

// collect adds the files of all nodes to a.
func (c *doctorCommand) collect(ctx context.Context, a *archive, e *examination) {
	ctx, cancel := context.WithTimeout(ctx, bundleTimeout)
	defer cancel()
	var tasks sync.WaitGroup
	defer tasks.Wait()
	slots := make(chan struct{}, bundleParallel)
	start := func(task func()) {
		slots <- struct{}{}
		tasks.Go(func() {
			defer func() { <-slots }()
			task()
		})
	}
	if len(c.bundle.debugAddrs) == 0 {
		a.addMissing("profiles", errNoDebugAddr)
	}
	for _, addr := range c.bundle.debugAddrs {
		start(func() { collectProfiles(ctx, a, addr) })
	}
	asked := make(map[string]bool) // by node id
	for _, v := range e.reports {
		asked[v.knownAs] = true
		switch dir := v.bundleDir(); {
		case v.node != "" && e.nodes[v.node] != v: // another endpoint of the same node
		case v.err != nil && v.access == nil:
			a.addMissing(dir, v.err)
		default:
			start(func() { c.collectNode(ctx, a, dir, v) })
		}
	}
	for _, n := range e.unaskedNodes() {
		if !asked[n.ID] {
			a.addMissing("nodes/"+safeName(n.ID), fmt.Errorf("it does not respond at %s, and gossip sees it as %s", n.HTTPAddr, n.Gossip))
		}
	}
}

// bundleDir returns the directory for the files of an endpoint.
func (v *endpointReport) bundleDir() string {
	if v.node != "" {
		return "nodes/" + safeName(v.node)
	}
	return "endpoints/" + safeName(v.addr)
}

var unsafeInName = regexp.MustCompile(`^\.|[^\w.-]+`)

// safeName turns a text into one element of a path.
func safeName(text string) string { return unsafeInName.ReplaceAllString(text, "_") }

// nodeStatus is how a node has responded to doctor.
type nodeStatus struct {
	Endpoint    string         `json:"endpoint"`
	Node        *wire.NodeInfo `json:"node,omitempty"`
	Error       string         `json:"error,omitempty"`
	Leader      string         `json:"leader"`
	StalenessMS int64          `json:"staleness_ms"`
	ClockSkewMS int64          `json:"clock_skew_ms"`
}

func (c *doctorCommand) collectNode(ctx context.Context, a *archive, dir string, v *endpointReport) {
	r, err := c.openEndpoint(v.addr)
	if err != nil {
		a.addMissing(dir, err)
		return
	}
	defer r.Close()
	status := nodeStatus{Endpoint: v.addr, Leader: v.leader, StalenessMS: v.staleness, ClockSkewMS: v.skew.Milliseconds()}
	status.Node, err = fetchJSON[wire.NodeInfo](ctx, r, wire.PathNode)
	if err := errors.Join(v.err, v.unready, err); err != nil {
		status.Error = err.Error()
	}
	a.addJSON(dir+"/status.json", "the node's version, leader and staleness, and why it is not ready", status, nil)

	cluster, err := fetchJSON[wire.Cluster](ctx, r, wire.PathCluster)
	if err == nil {
		removeHeldNames(cluster)
	}
	a.addJSON(dir+"/cluster.json", "the cluster's status as the node reports it", cluster, explainMissing(err))

	values, err := fetchJSON[wire.NodeSettings](ctx, r, wire.PathSettings)
	a.addJSON(dir+"/settings.json", "the node's settings in force", values, explainMissing(err))

	metrics, err := fetch(ctx, r, wire.PathMetrics)
	if err == nil {
		metrics, err = removeNamedSeries(metrics)
	}
	a.add(dir+"/metrics.txt", "the node's metrics, without series whose labels have names that users chose", metrics, explainMissing(err))
}

// fetchJSON decodes a response into T, which drops the fields that a newer node may add.
func fetchJSON[T any](ctx context.Context, r *command.Client, path string) (*T, error) {
	body, err := fetch(ctx, r, path)
	if err != nil {
		return nil, err
	}
	return command.DecodeResponse[T](body)
}

// explainMissing adds advice to the error of a request.
func explainMissing(err error) error {
	if clientsdk.IsDenied(err) {
		return fmt.Errorf("%w; %s", err, adviceOperatorToken)
	}
	return err
}

// collectProfiles adds two profiles that consist of stacks and counts. Stack dumps, which show
// the arguments of calls, stay out.
func collectProfiles(ctx context.Context, a *archive, addr string) {
	dir := "profiles/" + safeName(addr)
	content, err := fetchProfile(ctx, addr, "goroutine?debug=1")
	if op, ok := errors.AsType[*net.OpError](err); ok && op.Op == "dial" {
		a.addMissing(dir, op)
		return
	}
	a.add(dir+"/goroutines.txt", "the stacks of all goroutines", content, err)
	content, err = fetchProfile(ctx, addr, "heap")
	a.add(dir+"/heap.pprof", "where memory was allocated, for go tool pprof; not the content of the memory", content, err)
}

func fetchProfile(ctx context.Context, addr, profile string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, fetchTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+"/debug/pprof/"+profile, nil)
	if err != nil {
		return nil, err
	}
	res, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req) // no proxy, no redirects
	if err != nil {
		return nil, err
	}
	defer res.Body.Close()
	if res.StatusCode != http.StatusOK {
		return nil, fmt.Errorf("%s responds with %s: is it the node's --debug-addr?", addr, res.Status)
	}
	return readBounded(res.Body)
}
