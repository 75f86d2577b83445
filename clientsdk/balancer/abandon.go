package balancer

import (
	"context"
	"errors"
	"io"
	"net/http"
	"sync"
	"time"
)

// checkInterval is how often a try without a response looks at the view.
const checkInterval = 100 * time.Millisecond

// errAbandoned is the result of a try that gave way to another instance.
var errAbandoned = errors.New("its lease has ended before it responded")

// sendWhileListed sends a repeatable request to an instance. It fails with errAbandoned if the
// instance's lease ends before the response arrives, and an instance outside of tried is ready.
func (t *Transport) sendWhileListed(req *http.Request, to *instance, tried []string) (*http.Response, error) {
	ctx, cancel := context.WithCancelCause(req.Context())
	w := startWatchdog(cancel, func() bool {
		m, err := t.pool.current()
		return err == nil && !m.lists(to) && m.hasOther(tried)
	})

	res, err := t.toInstances.RoundTrip(req.WithContext(ctx))
	if abandoned := w.stop(); abandoned {
		if res != nil {
			res.Body.Close() // the canceled context has broken it
		}
		return nil, errAbandoned
	}

	// The caller's context may live long, and would keep ctx in memory until it is canceled.
	if err != nil || res.Body == http.NoBody || res.StatusCode == http.StatusSwitchingProtocols {
		cancel(nil)
	} else {
		res.Body = &cancelOnClose{ReadCloser: res.Body, cancel: cancel}
	}
	return res, err
}

// watchdog cancels a try as soon as it is hopeless. It is a timer, so that a quick request costs
// no goroutine.
type watchdog struct {
	cancel     context.CancelCauseFunc
	isHopeless func() bool

	mu        sync.Mutex // guards the fields below
	timer     *time.Timer
	stopped   bool
	abandoned bool
}

func startWatchdog(cancel context.CancelCauseFunc, isHopeless func() bool) *watchdog {
	w := &watchdog{cancel: cancel, isHopeless: isHopeless}

	w.mu.Lock()
	defer w.mu.Unlock()
	w.timer = time.AfterFunc(checkInterval, w.check)
	return w
}

func (w *watchdog) check() {
	w.mu.Lock()
	defer w.mu.Unlock()

	switch {
	case w.stopped:
	case w.isHopeless():
		w.abandoned = true
		w.cancel(errAbandoned)
	default:
		w.timer.Reset(checkInterval)
	}
}

// stop reports whether the watchdog has canceled the try. It never does so afterwards.
func (w *watchdog) stop() (abandoned bool) {
	w.mu.Lock()
	defer w.mu.Unlock()

	w.stopped = true
	w.timer.Stop()
	return w.abandoned
}

// cancelOnClose is the body of a response, which needs the context of its try until it is closed.
type cancelOnClose struct {
	io.ReadCloser
	cancel context.CancelCauseFunc
}

func (b *cancelOnClose) Close() error {
	defer b.cancel(nil)
	return b.ReadCloser.Close()
}
