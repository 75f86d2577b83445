package gossip

import (
	"errors"
	"log/slog"
	"strings"
	"time"

	"github.com/rollcall/rollcall/internal/lib/failing"
	"github.com/rollcall/rollcall/internal/lib/loglimit"
)

// udpWarnInterval is long, because the probes fall back to TCP and the cluster works.
const udpWarnInterval = time.Hour

// taskUDP expires, because memberlist does not report a probe that succeeds.
var taskUDP = failing.Task{
	Name: "gossip_udp", Minor: true, Grace: 5 * time.Second, Expiry: 30 * time.Second,
	Problem: "reaches a node's gossip port over TCP but not over UDP, so news of nodes spreads slowly",
	Cure:    "open the gossip port for UDP between all nodes, in both directions",
}

var errNoUDP = errors.New("UDP probes get no response")

// udpLog handles the line that memberlist logs for every probe that succeeds only over TCP.
type udpLog struct {
	logger  *slog.Logger
	failing *failing.Tasks
	nodes   *loglimit.Limiter
}

func newUDPLog(c *Config) *udpLog {
	return &udpLog{logger: c.Logger, failing: c.Failing, nodes: loglimit.New(udpWarnInterval, maxWarnSubjects)}
}

func (l *udpLog) explainLine(line string) (handled bool) {
	_, rest, _ := strings.Cut(line, "memberlist: Was able to connect to ")
	process, _, found := strings.Cut(rest, " over TCP but UDP probes failed")
	if !found {
		return false
	}

	node, _, _ := strings.Cut(process, "~") // see processName
	l.failing.Report(taskUDP.For(node), errNoUDP)
	if suppressed, ok := l.nodes.Allow(node); ok {
		l.logger.Warn("a node responds over TCP but not over UDP; "+taskUDP.Cure, "member", node, "suppressed", suppressed)
	}
	return true
}
