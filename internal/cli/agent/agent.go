// Package agent holds the commands `rollcall agent` and `rollcall force-leave`.
package agent

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/consul"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/agent"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/cli/flagparse"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/lib/lazyregexp"
	"github.com/rollcall/rollcall/internal/lib/textfile"
	"github.com/rollcall/rollcall/internal/settings"
)

const (
	defaultTTL    = 15 * time.Second
	maxTokenBytes = 4 << 10
	maxMeta       = 64 // the cluster refuses a node with more
)

// options are the flags of the command.
type options struct {
	command.Connection
	agent.Config
	tokenFile, logFormat string
	checkConfig, reload  bool
}

// Commands returns the top-level commands of this package.
func Commands() []*cobra.Command {
	var o options
	cmd := &cobra.Command{
		Use:   "agent",
		Short: "Watch URLs, ports and this machine, and serve the Consul API to its programs",
		Long: `Watch URLs, ports and this machine itself, and report them to the cluster. List the URLs and ports in checks.yaml:

  services:
    - name: shop
      check: {http: "https://shop.example.com/health", interval: 30s}
    - name: postgres
      check: {tcp: "db1:5432", interval: 30s}

For the whole recipe, see docs/guides/alerts.md#watch-a-url-a-port-or-a-machine.

The agent also serves the Consul API to the programs of this machine, and runs their HTTP, TCP, gRPC, DNS and TTL checks. It is a client
of the cluster and one node of the catalog. Its services leave every list within --ttl when the machine dies.
If the agent has a token for its cluster, programs can register only with --consul-token-file or --insecure.

On SIGINT or SIGTERM its services leave at once, and return with the next start. On SIGUSR2 it exits without leaving,
for a restart that nobody notices. On SIGHUP it reads --services again.`,
		Example: "  rollcall agent --services checks.yaml\n  rollcall agent --addr n1,n2,n3 --token-file agent.token --services services.yaml",
		RunE:    func(cmd *cobra.Command, _ []string) error { return o.run(cmd) },
	}
	o.Connection.AddFlags(cmd)
	f := cmd.Flags()
	f.StringVar(&o.Node, "node", "", "name of this machine in the catalog (default: the host name)")
	f.StringVar(&o.Address, "advertise", "", "address by which others reach this machine (default: the one from which it reaches the cluster)")
	f.StringToStringVar(&o.Meta, "node-meta", nil, "KEY=VALUE in the meta of the node; repeatable")
	f.DurationVar(&o.TTL, "ttl", defaultTTL, "how long the services stay listed after the machine has fallen silent")
	f.DurationVar(&o.KeepDead, "keep-dead", 0, "how long the machine then stays in the Consul catalog as critical, so that Prometheus keeps its targets")
	f.StringVar(&o.Services, "services", "", "YAML, JSON or HCL file with services to register, or a directory of such files")
	f.BoolVar(&o.ScriptChecks, "enable-local-script-checks", false, "let checks in the files of --services run commands")
	f.StringVar(&o.SecretsDir, "secrets-dir", "", "directory with the files that checks in --services name in header_files and bearer_token_file")
	f.BoolVar(&o.Docker.Enabled, "docker", false, "register the containers that have the label rollcall.service or rollcall.enable=true; DOCKER_HOST names the engine")
	f.StringArrayVar(&o.Docker.Projects, "docker-project", nil, "also register all containers of this Compose project; repeatable; implies --docker")
	f.BoolVar(&o.Docker.Published, "docker-published", false, "register the ports that containers publish on this machine, instead of their own addresses; implies --docker")
	f.BoolVar(&o.KeepListed, "docker-keep-listed", false, "for an agent in a container: keep the lease through a reboot, and through SIGTERM unless all containers stop too; implies --docker")
	f.StringVar(&o.Dir, "data-dir", "", "directory that keeps the registrations (default: ~/.local/state/rollcall/agent/NS/NODE)")
	f.StringVar(&o.ConsulAddr, "consul-addr", "127.0.0.1:8500", "address of the Consul API")
	f.StringVar(&o.Datacenter, "consul-datacenter", consul.DefaultDatacenter, "the datacenter, as the servers name it")
	f.StringVar(&o.tokenFile, "consul-token-file", "", "file with the string that clients must send as their Consul token")
	f.StringVar(&o.DNS.Addr, "dns-addr", "", "address to listen on for DNS queries, UDP and TCP, such as 127.0.0.1:8600; off unless set")
	f.StringVar(&o.DNS.Zone, "dns-zone", "consul", "zone of the DNS names")
	f.DurationVar(&o.DNS.TTL, "dns-ttl", 0, "how long resolvers may cache a response")
	f.StringSliceVar(&o.DNS.Recursors, "dns-recursors", nil, "resolvers, as IP or IP:port, that DNS asks for the addresses of instances that have a host name")
	f.IntVar(&o.DNS.UDPSize, "dns-udp-size", 0, "maximum size of a DNS response over UDP, in bytes; 0 means 1232, or 8192 over loopback")
	flagparse.AcceptSize(f.Lookup("dns-udp-size"))
	f.BoolVar(&o.Insecure, "insecure", false, "without --consul-token-file, accept writes despite a token for the cluster, and serve the Consul API to other machines; also serve DNS to them")
	f.StringSliceVar(&o.Hosts, "allowed-hosts", nil, "other names under which clients reach the agent, separated by commas")
	f.StringVar(&o.MonitorAddr, "monitor-addr", "", "address to serve /healthz, /readyz and /metrics on, in plain HTTP and without a token, such as :7704; off unless set")
	f.StringVar(&o.logFormat, "log-format", "text", "text or json")
	f.BoolVar(&o.checkConfig, "check-config", false, "validate the flags and the services, and exit")
	f.BoolVar(&o.reload, "reload", false, "have the agent at --consul-addr read its services again, and exit with the result")
	command.RefuseEmpty(cmd, "node", "advertise", "services", "secrets-dir", "data-dir", "consul-addr", "consul-token-file", "dns-zone")
	return []*cobra.Command{cmd, newForceLeaveCmd()}
}

func (o *options) run(cmd *cobra.Command) error {
	if err := o.complete(); err != nil {
		return exit.WithCode(exit.Usage, err)
	}
	count, warnings, err := agent.CheckServices(o.Config)
	if err != nil {
		return exit.WithCode(exit.Usage, err)
	}
	if o.checkConfig {
		for _, warning := range warnings {
			fmt.Fprintln(cmd.ErrOrStderr(), "warning:", warning)
		}
		fmt.Fprintf(cmd.OutOrStdout(), "node %s, %s from files\n", o.Node, render.Count(uint64(count), "service"))
		return nil
	}
	if o.reload {
		return o.requestReload(cmd.Context())
	}
	o.Version, _, _ = strings.Cut(cmd.Root().Version, " ")
	return o.runWithLog(cmd)
}

var (
	nodeName = lazyregexp.New(`^[a-z0-9][a-z0-9._-]{0,63}$`)
	hostName = lazyregexp.New(`^[A-Za-z0-9][A-Za-z0-9._-]{0,252}$`)
)

// complete checks the flags, and fills in the defaults that need no network.
func (o *options) complete() error {
	hostname, _ := os.Hostname() // "" after an error, which is refused below
	o.Node = strings.ToLower(cmp.Or(o.Node, hostname))
	o.Docker.Enabled = o.Docker.Enabled || o.Docker.Published || o.KeepListed || len(o.Docker.Projects) > 0
	o.Services = flagparse.ExpandHome(o.Services)
	o.SecretsDir = flagparse.ExpandHome(o.SecretsDir)
	ip, notIP := netip.ParseAddr(o.Address)
	switch {
	case !nodeName().MatchString(o.Node):
		return fmt.Errorf("%q cannot be the name of a node: give --node at most 64 letters, digits, dots, hyphens and underscores", o.Node)
	case ip.IsUnspecified() || o.Address != "" && notIP != nil && !hostName().MatchString(o.Address):
		return fmt.Errorf("--advertise %q: want an IP address or a host name by which others reach this machine, without a port", o.Address)
	case o.TTL < time.Second || o.TTL > wire.MaxTTL:
		return fmt.Errorf("--ttl %v: want at least 1s and at most %s", o.TTL, render.Duration(wire.MaxTTL))
	case o.KeepDead != 0 && (o.KeepDead < catalog.MinKeepDead || o.KeepDead > catalog.MaxKeepDead):
		return fmt.Errorf("--keep-dead %v: want %v to %.0fh, or 0 to remove a dead machine at once", o.KeepDead, catalog.MinKeepDead, catalog.MaxKeepDead.Hours())
	case len(o.Meta) > maxMeta:
		return fmt.Errorf("--node-meta has %d pairs: give at most %d", len(o.Meta), maxMeta)
	case slices.Contains(o.Docker.Projects, ""):
		return errors.New("--docker-project is empty: give it a name that `docker compose ls` shows")
	case !hasPort(o.ConsulAddr):
		return fmt.Errorf("--consul-addr %q: want HOST:PORT", o.ConsulAddr)
	case o.MonitorAddr != "" && !hasPort(o.MonitorAddr):
		return fmt.Errorf("--monitor-addr %q: want HOST:PORT, or :PORT for all addresses", o.MonitorAddr)
	case !settings.IsLoopback(o.ConsulAddr) && o.tokenFile == "" && !o.Insecure:
		return fmt.Errorf("anybody who reaches %s could register services and make this machine send requests: "+
			"give --consul-token-file, or --insecure if only your own containers reach that address", o.ConsulAddr)
	case o.logFormat != "text" && o.logFormat != "json":
		return fmt.Errorf("--log-format %q: want text or json", o.logFormat)
	}
	if err := (consul.Config{Datacenter: o.Datacenter}).Validate(); err != nil {
		return err
	}
	return cmp.Or(o.checkDNS(), o.readToken(), o.findDir())
}

func hasPort(addr string) bool {
	_, port, _ := net.SplitHostPort(addr) // "" after an error
	_, err := strconv.ParseUint(port, 10, 16)
	return err == nil
}

func (o *options) checkDNS() error {
	if err := o.DNS.Validate(); err != nil {
		return fmt.Errorf("--%w", err)
	}
	if o.DNS.Addr != "" && !settings.IsLoopback(o.DNS.Addr) && !o.Insecure {
		return fmt.Errorf("DNS has no token, so anybody who reaches %s could look up all services and nodes: "+
			"give --dns-addr a loopback address, or add --insecure if only your own machines and containers reach it", o.DNS.Addr)
	}
	return nil
}

func (o *options) readToken() error {
	if o.tokenFile == "" {
		return nil
	}
	content, err := textfile.Read(flagparse.ExpandHome(o.tokenFile), maxTokenBytes)
	if err != nil {
		return fmt.Errorf("--consul-token-file: %w", err)
	}
	if o.Token = strings.TrimSpace(string(content)); o.Token == "" {
		return fmt.Errorf("--consul-token-file %s is empty: write a long random string into it", o.tokenFile)
	}
	return nil
}

func (o *options) findDir() error {
	if o.Dir = flagparse.ExpandHome(o.Dir); o.Dir != "" {
		return nil
	}
	base := os.Getenv("XDG_STATE_HOME")
	if base == "" {
		home, err := os.UserHomeDir()
		if err != nil {
			return fmt.Errorf("%w: name a directory for the registrations with --data-dir", err)
		}
		base = filepath.Join(home, ".local", "state")
	}
	o.Dir = filepath.Join(base, "rollcall", "agent", o.NS, o.Node)
	return nil
}
