package alert

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/webhook"
)

const (
	// groupCap times Receiver.GroupWait is the longest that news waits for more news.
	groupCap = 5

	// People get up to messageBurst messages in a row, and then one per messageEvery. All
	// receivers get at most one per minSpacing, which is Slack's limit.
	messageBurst = 20
	messageEvery = time.Minute
	minSpacing   = time.Second

	maxPause      = time.Minute // between two attempts, unless the receiver asks for more
	maxRetryAfter = time.Hour
)

// Receiver says where alerts go, and how.
type Receiver struct {
	Format    Format
	Target    *webhook.Target
	NS        string
	Labels    map[string]string // added to every alert, or to the title of every message
	Dashboard Dashboard

	GroupWait  time.Duration // news is sent when there has been no more for this long
	Timeout    time.Duration // of one post
	RetryPause time.Duration // after the first failure
	Tries      uint          // per message; 0 means no limit
	SkipFailed bool          // after the last try, drop the message instead of ending
}

// SendTest makes one attempt to deliver a test alert.
func (r *Receiver) SendTest(ctx context.Context) error {
	test := &Alert{key: key{Kind: kindTest}, Phase: firing, Text: "This is a test. Alerts from rollcall watch will arrive here"}
	err := r.postAll(ctx, r.buildRequests([]*Alert{test}, false, time.Now()))
	if refusal, ok := errors.AsType[*webhook.Refusal](err); ok && refusal.Permanent() {
		return fmt.Errorf("%w%s", err, checkSettings)
	}
	return err
}

const checkSettings = "; check --post, --format and --header-file"

// buildRequests encodes the news. terse leaves out all but the title of a message.
func (r *Receiver) buildRequests(alerts []*Alert, terse bool, now time.Time) []request {
	if r.Format == Alertmanager {
		return r.alertmanagerRequests(alerts, now)
	}
	origin := "rollcall"
	if r.NS != wire.DefaultNS {
		origin += " " + r.NS
	}
	for _, name := range slices.Sorted(maps.Keys(r.Labels)) {
		origin += " " + name + "=" + r.Labels[name]
	}
	m := composeMessage(alerts, cleanText(origin, maxTitle/2))
	if len(m.lines) == 0 {
		return nil
	}
	if terse {
		m.lines = []string{"The receiver refused the details. The dashboard has them"}
	} else {
		news := slices.DeleteFunc(slices.Clone(alerts), func(a *Alert) bool { return !a.isNews() })
		m.link = r.Dashboard.link(r.NS, foldForMessage(news)...)
	}
	if r.Format == Slack {
		return []request{slackRequest(m)}
	}
	return []request{ntfyRequest(m)}
}

// postAll posts until the first failure. The end of ctx does not interrupt it, so that an orderly
// restart does not repeat a message that has arrived.
func (r *Receiver) postAll(ctx context.Context, requests []request) error {
	for _, q := range requests {
		attempt, cancel := context.WithTimeout(context.WithoutCancel(ctx), r.Timeout)
		err := r.Target.Post(attempt, q.header, q.body)
		if err != nil && attempt.Err() != nil {
			err = fmt.Errorf("%s took longer than --hook-timeout %s", r.Target.URL.Host, r.Timeout)
		}
		cancel()
		if err != nil {
			return err
		}
	}
	return nil
}

// sender decides when the news of a book is sent, and retries it.
type sender struct {
	*Receiver
	logf func(format string, args ...any)

	failures  uint      // in a row
	terse     bool      // the receiver has refused the content of the message
	notBefore time.Time // of the next attempt
	sentAt    time.Time
	repaidAt  time.Time // when the whole messageBurst is available again
}

func (s *sender) isDue(b *book, now time.Time) bool {
	switch {
	case now.Before(s.notBefore):
		return false
	case s.failures > 0:
		return true
	case b.firstNews.IsZero():
		return s.Format == Alertmanager && now.Sub(s.sentAt) >= resendEvery
	case s.Format != Alertmanager && s.repaidAt.Sub(now) > (messageBurst-1)*messageEvery:
		return false
	case s.Format == Alertmanager && now.Sub(b.firstNews) >= resendEvery: // a long GroupWait must not let alerts run out
		return true
	}
	return now.Sub(b.lastNews) >= s.GroupWait || now.Sub(b.firstNews) >= groupCap*s.GroupWait
}

// send makes one attempt. It returns an error only if Tries says that the notifier should end.
func (s *sender) send(ctx context.Context, b *book, now time.Time) error {
	alerts := b.list()
	requests := s.buildRequests(alerts, s.terse, now)
	if err := s.postAll(ctx, requests); err != nil {
		if giveUp := s.noteFailure(err); giveUp == nil || !s.SkipFailed {
			return giveUp
		}
		s.logf("the message is skipped: %v", err)
	} else if m := composeMessage(alerts, "sent to "+s.Target.URL.Host); len(m.lines) > 0 {
		s.logf("%s", m.title)
	}
	b.markTold(now)
	s.failures, s.terse, s.sentAt = 0, false, now
	if len(requests) > 0 {
		if s.repaidAt.Before(now) {
			s.repaidAt = now
		}
		s.repaidAt, s.notBefore = s.repaidAt.Add(messageEvery), time.Now().Add(minSpacing)
	}
	return nil
}

// noteFailure schedules the next attempt, or returns an error if this was the last one. Without a
// limit on Tries even a permanent refusal is retried, slowly: a proxy answers 404 while its
// backend restarts, and nobody hears of a notifier that has exited.
func (s *sender) noteFailure(err error) error {
	s.failures++
	pause := backoff.Exponential{First: s.RetryPause, Max: maxPause}.Delay(int(s.failures))
	last := s.failures == s.Tries
	if refusal, ok := errors.AsType[*webhook.Refusal](err); ok {
		if refusal.Permanent() {
			pause, last, err = maxPause, s.Tries > 0, fmt.Errorf("%w%s", err, checkSettings)
		}
		pause = max(pause, min(refusal.RetryAfter, maxRetryAfter))
		s.terse = s.terse || refusal.Status == http.StatusBadRequest || refusal.Status == http.StatusRequestEntityTooLarge
	}
	s.notBefore = time.Now().Add(pause)
	if last {
		return fmt.Errorf("sending alerts failed %s: %w", render.Times(uint64(s.failures)), err)
	}
	s.logf("sending alerts failed: %v; next try in %s", err, render.Duration(pause))
	return nil
}
