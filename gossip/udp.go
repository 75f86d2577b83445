package gossip

import (
	"errors"
	"strings"
	"time"

	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/internal/lib/loglimit"
)

// udpWarnInterval is long, because the probes fall back to TCP and the cluster works.
const udpWarnInterval = time.Hour

// watchUDP returns a filter for the line that memberlist logs whenever a probe succeeds only over TCP.
func watchUDP(c *Config) func(line string) (handled bool) {
	// Nearly every probe must fail for a while: a network that only loses packets needs no port opened.
	probe := probeInterval * time.Duration(c.Calm)
	task := failing.Task{
		Name: "gossip_udp", Minor: true, Grace: 30 * probe, Expiry: 4 * probe,
		Problem: "reaches gossip ports over TCP but not over UDP, so news of nodes spreads slowly",
		Cure:    "open the gossip port for UDP between all nodes, in both directions",
	}
	lines := loglimit.New(udpWarnInterval, 1)

	return func(line string) bool {
		if !strings.Contains(line, " over TCP but UDP probes failed") {
			return false
		}

		c.Failing.Report(task, errors.New("UDP probes get no response"))
		_, allowed := lines.Allow("")
		return !allowed
	}
}
