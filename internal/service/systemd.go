package service

import (
	"context"
	"log/slog"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"

	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/secret"
)

const (
	notifyInterval = 100 * time.Millisecond
	// readyGrace is how long a node waits for others before it reports its start as complete. They
	// may not be started until it does, and systemd would kill it for waiting.
	readyGrace = 10 * time.Second
	// Until the start is complete, each extendInterval moves its timeout to extendBy from then.
	extendInterval = 5 * time.Second
	extendBy       = time.Minute
	// maxWatchdogInterval keeps a short failure of the health check from using up a long WatchdogSec.
	maxWatchdogInterval = 5 * time.Second
	sendTimeout         = time.Second
)

// Notifier reports a State to systemd, by the protocol of sd_notify(3). It is safe for concurrent
// use, and does nothing unless NOTIFY_SOCKET is set.
type Notifier struct {
	state    *State
	log      *slog.Logger
	notify   func(message string) error // nil without systemd
	watchdog time.Duration              // between two keep-alive messages; 0: none

	mu       sync.Mutex // guards the fields below, and orders the messages
	started  bool       // READY was sent
	stopping bool       // STOPPING was sent
	status   string     // the last STATUS
	worked   time.Time  // when the node was last loading or catching up
	extended time.Time  // when EXTEND_TIMEOUT_USEC was last sent
	pinged   time.Time  // when WATCHDOG was last sent
	sending  chan error // the result of a message that has timed out
	warned   bool
}

// NewNotifier returns a notifier for the socket and the watchdog that the environment names.
func NewNotifier(state *State, log *slog.Logger) *Notifier {
	n := &Notifier{state: state, log: log, worked: time.Now()}
	if os.Getenv("NOTIFY_SOCKET") == "" {
		return n
	}
	n.notify = func(message string) error {
		_, err := daemon.SdNotify(false, message)
		return err
	}
	timeout, err := daemon.SdWatchdogEnabled(false)
	if err != nil {
		log.Warn("cannot read the settings of systemd's watchdog", "error", err)
	}
	n.watchdog = min(timeout/4, maxWatchdogInterval)
	return n
}

// Run reports the state until ctx ends. It blocks for longer if the node is deadlocked.
func (n *Notifier) Run(ctx context.Context) {
	for ok := n.notify != nil; ok; ok = backoff.Sleep(ctx, notifyInterval) {
		n.report(n.state.Report())
	}
}

func (n *Notifier) report(r Report) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.stopping {
		return
	}
	now := time.Now()
	if r.Working {
		n.worked = now
	}
	status := "ready"
	if r.Unready != nil {
		status = "not ready: " + r.Unready.Error()
	}
	starts := !n.started && r.Unhealthy == nil && (r.Unready == nil || r.Excluded || now.Sub(n.worked) >= readyGrace)
	switch {
	case starts:
		if n.started = n.sendLocked(daemon.SdNotifyReady, statusLine(status)); n.started {
			n.status = status
		}
	case status != n.status && n.sendLocked(statusLine(status)):
		n.status = status
	}
	if r.Unhealthy != nil {
		return
	}
	if !n.started && now.Sub(n.extended) >= extendInterval && n.sendLocked("EXTEND_TIMEOUT_USEC="+strconv.FormatInt(extendBy.Microseconds(), 10)) {
		n.extended = now
	}
	if n.watchdog > 0 && now.Sub(n.pinged) >= n.watchdog && n.sendLocked(daemon.SdNotifyWatchdog) {
		n.pinged = now
	}
}

// Reload calls reload, and tells systemd when it begins and ends. During the start it tells
// nothing, because the message for the end of a reload also ends the start.
func (n *Notifier) Reload(reload func()) {
	n.mu.Lock()
	announced := n.started && !n.stopping && n.sendLocked(daemon.SdNotifyReloading, daemon.SdNotifyMonotonicUsec())
	n.mu.Unlock()
	reload()
	n.mu.Lock()
	defer n.mu.Unlock()
	if announced && !n.stopping && !n.sendLocked(daemon.SdNotifyReady) {
		n.started = false // report sends it again
	}
}

// Stopping tells systemd that the process is about to exit, because of cause unless that is nil.
func (n *Notifier) Stopping(cause error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	switch {
	case cause != nil:
		n.sendLocked(daemon.SdNotifyStopping, statusLine("failed: "+cause.Error()))
	case !n.stopping:
		n.sendLocked(daemon.SdNotifyStopping, statusLine("stopping"))
	}
	n.stopping = true
}

// statusLine keeps the text on one line, since systemd reads each line as an assignment. It hides
// credentials, because errors quote settings and every user of the machine can read the status.
func statusLine(text string) string {
	return "STATUS=" + strings.Join(strings.Fields(strings.ToValidUTF8(secret.Redact(text), "?")), " ")
}

// sendLocked sends one message and reports whether that succeeded. A socket that nobody reads
// blocks its writer, so a message is abandoned after sendTimeout, and others fail until it is out.
func (n *Notifier) sendLocked(lines ...string) bool {
	if n.notify == nil || n.sending != nil && len(n.sending) == 0 {
		return false
	}
	result := make(chan error, 1)
	go func() { result <- n.notify(strings.Join(lines, "\n")) }()
	var err error
	select {
	case err = <-result:
		n.sending = nil
	case <-time.After(sendTimeout):
		n.sending, err = result, os.ErrDeadlineExceeded
	}
	if err != nil && !n.warned {
		n.warned = true
		n.log.Warn("cannot notify systemd; check NOTIFY_SOCKET, and that the unit allows AF_UNIX", "error", err)
	}
	return err == nil
}
