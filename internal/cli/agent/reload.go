package agent

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"github.com/rollcall/rollcall/internal/cli/command"
)

const (
	reloadTimeout   = time.Minute
	maxReloadResult = 64 << 10
)

// requestReload has the agent at --consul-addr read its files. Unlike a signal, it returns the result.
func (o *options) requestReload(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, reloadTimeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, http.MethodPut, command.LocalEndpoint(o.ConsulAddr)+"/v1/agent/reload", nil)
	if err != nil {
		return err
	}
	req.Host = "localhost" // --consul-addr may have a name that --allowed-hosts lacks
	req.Header.Set("X-Consul-Token", cmp.Or(o.Token, os.Getenv("CONSUL_HTTP_TOKEN")))
	res, err := (&http.Transport{DisableKeepAlives: true}).RoundTrip(req) // no proxy, no redirects
	if err != nil {
		return hangUpUnit(fmt.Errorf("no agent responds at %s: start it, or give its --consul-addr: %w", o.ConsulAddr, err))
	}
	defer res.Body.Close()
	if res.StatusCode == http.StatusOK {
		return nil
	}
	text, _ := io.ReadAll(io.LimitReader(res.Body, maxReloadResult)) // the status says enough without it
	if res.StatusCode == http.StatusInternalServerError {            // the reload itself has failed
		return errors.New(strings.TrimSpace(string(text)))
	}
	if res.StatusCode == http.StatusForbidden {
		return hangUpUnit(errors.New("the agent wants its Consul token: give its --consul-token-file, or set CONSUL_HTTP_TOKEN"))
	}
	return hangUpUnit(errors.New(res.Status + ": " + strings.TrimSpace(string(text))))
}

// hangUpUnit reloads the agent by a signal if systemd names its process, and otherwise returns cause.
// An override may have given the agent another port or token than this command has.
func hangUpUnit(cause error) error {
	pid, _ := strconv.Atoi(os.Getenv("MAINPID"))
	if agent, err := os.FindProcess(pid); pid > 0 && err == nil {
		return agent.Signal(syscall.SIGHUP)
	}
	return cause
}
