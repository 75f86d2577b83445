package doctor

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"net/http"
	"os"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// healthcheckCommand is rollcall healthcheck. The container image has no other
// program that could ask the node. Every failure has exit code 1, also that of a wrong
// environment variable: container engines know no other code for an unhealthy container.
type healthcheckCommand struct {
	command.Connection
	ready, live bool
}

func newHealthcheckCmd() *cobra.Command {
	var c healthcheckCommand
	cmd := &cobra.Command{
		Use:   "healthcheck",
		Short: "Check that the local node is ready, or with --live that it responds; exit code 0 or 1",
		RunE:  func(cmd *cobra.Command, _ []string) error { return c.checkHealth(cmd) },
	}
	c.Connection.AddFlags(cmd)
	applyFlags := cmd.PreRunE
	cmd.PreRunE = func(cmd *cobra.Command, args []string) error {
		return exit.WithCode(exit.Failed, applyFlags(cmd, args))
	}
	f := cmd.Flags()
	f.BoolVar(&c.ready, "ready", false, "check /readyz: the node knows a leader and has caught up (the default)")
	f.BoolVar(&c.live, "live", false, "check /healthz: the node responds and its Raft loop is not stuck")
	c.Timeout = 2 * time.Second
	f.Lookup("timeout").DefValue = c.Timeout.String()
	return cmd
}

func (c *healthcheckCommand) checkHealth(cmd *cobra.Command) error {
	if c.ready && c.live {
		return exit.Usagef("--ready and --live exclude each other")
	}
	config := c.ClientConfig()
	config.Retry.Tries = 1
	config.DialTimeout = c.Timeout
	if cmd.Flags().Changed("addr") {
		return c.requestHealth(cmd, config)
	}
	return c.askLocalNode(cmd, config)
}

// askLocalNode asks the node on this machine, over HTTPS if the environment or the node says
// so. It sends no token and learns only what plain HTTP would tell, so it checks the
// certificate only if it was given a CA: a container's health check has none, and a
// certificate of the user's own does not name the loopback address.
func (c *healthcheckCommand) askLocalNode(cmd *cobra.Command, config clientsdk.Config) error {
	endpoint := cmp.Or(command.LocalEndpoint(os.Getenv("ROLLCALL_HTTP_ADDR")), transport.DefaultEndpoint)
	config.Endpoints, config.Token, config.TokenFile = []string{endpoint}, "", ""
	if os.Getenv("ROLLCALL_SECRET_FILE") == "" && os.Getenv("ROLLCALL_TLS_CERT") == "" {
		if err := c.requestHealth(cmd, config); command.ReasonOf(err) != wire.ReasonPlainText {
			return err
		}
	}
	config.Endpoints = []string{command.WithHTTPS(endpoint)}
	if config.CACert == "" {
		config.Transport = &http.Transport{TLSClientConfig: &tls.Config{InsecureSkipVerify: true}, DisableKeepAlives: true}
	}
	return c.requestHealth(cmd, config)
}

func (c *healthcheckCommand) requestHealth(cmd *cobra.Command, config clientsdk.Config) error {
	r, err := command.NewClient(config)
	if err != nil {
		return exit.WithCode(exit.Failed, err)
	}
	defer r.Close()
	path := "/readyz"
	if c.live {
		path = "/healthz"
	}
	if _, _, err := r.Call(cmd.Context(), command.Request{Path: path}); err != nil {
		if errors.Is(err, transport.ErrNotHTTPS) {
			err = fmt.Errorf("%w; if this is its monitor port, which is always plain, begin the address with http://", err)
		}
		return exit.WithCode(exit.Failed, err)
	}
	fmt.Fprintln(cmd.OutOrStdout(), "ok")
	return nil
}
