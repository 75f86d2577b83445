package notify

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"time"

	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/lib/backoff"
	"github.com/rollcall/rollcall/internal/lib/words"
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

// Sender keeps one receiver informed. It is not safe for concurrent use, and starts no goroutine.
type Sender struct {
	*Receiver
	// Report, unless it is nil, gets the result of every attempt.
	Report func(error)

	logf      func(format string, args ...any)
	state     State
	inherited State // at the start
	board     board
	accepted  map[event]bool // by a pager, since the state last advanced

	// What the last look at the incidents has found.
	looked    bool
	lookedAt  incident.Step
	latest    incident.Step // the stamp of the latest news
	openSince time.Time     // of the oldest incident that gets reminders; zero if there is none

	// firstNews and lastNews span the news that waits for the next message. They are zero if there is none.
	firstNews, lastNews time.Time

	failures  uint      // in a row
	refusals  int       // how many of the latest of them were permanent
	refusedAt time.Time // of the first of those
	terse     bool      // the receiver has refused the content of the message
	notBefore time.Time // of the next attempt
	sentAt    time.Time
	repaidAt  time.Time // when the whole messageBurst is available again
}

// NewSender returns a sender that continues from a state, or from [NewState]. It logs messages and failures.
func NewSender(r *Receiver, state State, logf func(format string, args ...any)) *Sender {
	state.Notices = slices.DeleteFunc(slices.Clone(state.Notices), func(n Notice) bool { return noticePhrases[n.Kind][0] == "" })
	s := &Sender{Receiver: r, logf: logf, state: state, inherited: state}
	if slices.ContainsFunc(state.Notices, func(n Notice) bool { return !n.Told || n.Over }) {
		s.noteNews(time.Now())
	}
	return s
}

// State returns what the receiver has accepted.
func (s *Sender) State() State {
	state := s.state
	state.Notices = slices.Clone(state.Notices)
	return state
}

// HasNews reports whether news was waiting at the last Tick.
func (s *Sender) HasNews() bool { return !s.firstNews.IsZero() }

// Raise begins a notice, unless one of that kind is open.
func (s *Sender) Raise(kind Kind, text string) { s.RaiseFor(kind, "", text) }

// RaiseFor is Raise for a notice that names a node.
func (s *Sender) RaiseFor(kind Kind, id, text string) {
	if n := s.notice(kind); n != nil {
		n.Over, n.Outcome = false, "" // the receiver has not heard of the end
		return
	}
	s.state.Notices = append(s.state.Notices, Notice{Kind: kind, ID: id, Text: text})
	s.noteNews(time.Now())
}

// Resolve ends the notice of a kind, if one is open. Without an outcome, no message says so.
func (s *Sender) Resolve(kind Kind, outcome string) {
	if n := s.notice(kind); n != nil && !n.Over {
		n.Over, n.Outcome = true, outcome
		s.noteNews(time.Now())
	}
}

func (s *Sender) notice(kind Kind) *Notice {
	if i := slices.IndexFunc(s.state.Notices, func(n Notice) bool { return n.Kind == kind }); i >= 0 {
		return &s.state.Notices[i]
	}
	return nil
}

func (s *Sender) noteNews(now time.Time) {
	if s.lastNews = now; s.firstNews.IsZero() {
		s.firstNews = now
	}
}

// Tick makes one attempt if one is due. Call it a few times per second; while the step stays the same,
// that costs nothing. The end of ctx interrupts an attempt.
//
// If it returns true, store State, or else a successor repeats a message. It returns an error only if
// Receiver.Tries is used up.
func (s *Sender) Tick(ctx context.Context, in Input) (changed bool, err error) {
	now := time.Now()
	if changed = s.look(in, now); !s.isDue(now) {
		return changed, nil
	}
	sent, err := s.send(ctx, in, now)
	return changed || sent, err
}

// Flush sends the news that is still waiting for more, unless the receiver is failing.
func (s *Sender) Flush(ctx context.Context, in Input) error {
	if s.look(in, time.Now()); !s.HasNews() || s.failures > 0 {
		return nil
	}
	backoff.Sleep(ctx, min(time.Until(s.notBefore), minSpacing))
	_, err := s.send(ctx, in, time.Now())
	return err
}

// look notices news. If there is none, the state moves on without a message; look reports whether that
// has ended State.New.
func (s *Sender) look(input Input, now time.Time) bool {
	if s.looked && input.Step == s.lookedAt {
		return false
	}
	s.looked, s.lookedAt, s.openSince = true, input.Step, time.Time{}
	for _, in := range s.views(input, s.state.Step) {
		if stamp := in.LatestStamp(); stamp > s.latest && s.state.hasNews(in) {
			s.latest = stamp
			s.noteNews(now)
		}
		if since := in.Since.Time(); getsReminders(in) && (s.openSince.IsZero() || since.Before(s.openSince)) {
			s.openSince = since
		}
	}
	if s.HasNews() {
		return false
	}
	wasNew := s.state.New
	s.advance(input.Step)
	return wasNew
}

func (s *Sender) advance(step incident.Step) {
	s.state.Step, s.state.New = max(s.state.Step, step), false
	switch {
	case s.board.held != 0:
		s.state.Settled = s.board.held - 1
	case s.Format != Alertmanager || s.board.alerts != nil:
		s.state.Settled = s.state.Step
	}
}

func getsReminders(in *incident.Incident) bool { return in.IsOpen() && !in.Silenced }

func (s *Sender) isDue(now time.Time) bool {
	people := s.Format != Alertmanager
	switch {
	case now.Before(s.notBefore):
		return false
	case s.failures > 0:
		return true
	case people && s.repaidAt.Sub(now) > (messageBurst-1)*messageEvery:
		return false
	case !s.HasNews() && people:
		return s.isReminderDue(now)
	case !s.HasNews():
		return now.Sub(s.sentAt) >= resendEvery || !s.board.wakeAt.IsZero() && !now.Before(s.board.wakeAt)
	case !people && now.Sub(s.firstNews) >= resendEvery: // a long GroupWait must not let alerts run out
		return true
	}
	return now.Sub(s.lastNews) >= s.GroupWait || now.Sub(s.firstNews) >= groupCap*s.GroupWait
}

func (s *Sender) isReminderDue(now time.Time) bool {
	return s.Remind > 0 && !s.openSince.IsZero() && now.Sub(s.openSince) >= s.Remind && now.Sub(s.state.RemindedAt) >= s.Remind
}

// delivery is one attempt.
type delivery struct {
	requests []request
	headline string // for the log; empty if nothing is new
	reminds  bool   // it has all open incidents
	board    board

	unfinished bool // further requests must follow before the state advances
}

func (s *Sender) prepare(input Input, now time.Time) (d delivery) {
	if s.Template.PerIncident() {
		return s.prepareEvents(input)
	}
	chosen := s.choose(input, min(s.state.Step, s.state.Settled))
	about := slices.DeleteFunc(slices.Clone(chosen), func(in *incident.Incident) bool { return !s.state.hasNews(in) })
	items := s.state.news(s.Receiver, about)
	if s.Resolved == ResolvedOff {
		items = slices.DeleteFunc(items, func(it *item) bool { return it.tone != bad })
		about = slices.DeleteFunc(about, func(in *incident.Incident) bool { return !s.state.isBad(in.Worsened, in.Silenced) })
	}
	m := s.compose(items)
	if s.Format == Alertmanager {
		d.board, d.headline = s.nextBoard(chosen, now), m.headline
		d.requests = s.alertmanagerRequests(d.board, now.Add(validFor))
		return d
	}
	open := slices.DeleteFunc(chosen, func(in *incident.Incident) bool { return !getsReminders(in) })
	d.reminds = len(open) > 0 && !slices.ContainsFunc(open, func(in *incident.Incident) bool { return !s.state.isBad(in.Worsened, false) })
	body, identity := webhookBody{Type: "news", Labels: s.Labels}, fmt.Sprint(s.latest, m.lines)
	switch {
	case len(m.lines) == 0 && len(open) > 0 && s.isReminderDue(now):
		m, about, d.reminds = s.composeReminder(open, now), open, true
		body.Type, identity = "reminder", fmt.Sprint(s.openSince.UnixMilli(), s.state.RemindedAt.UnixMilli())
	case len(m.lines) == 0:
		return d
	case len(about) == 0:
		body.Type, identity = "notice", fmt.Sprint(s.firstNews.UnixNano(), m.lines)
	}
	if d.headline, m = m.headline, s.abridge(m); s.terse {
		about = nil
	}
	switch s.Format {
	case Slack:
		d.requests = []request{s.slackRequest(m)}
	case Ntfy:
		d.requests = []request{s.ntfyRequest(m)}
	case Email:
		d.requests = []request{mailRequest(m)}
	default:
		d.requests = []request{s.webhookRequest(m, body, about, identity)}
	}
	return d
}

// abridge leaves only the title of a message whose content the receiver has refused.
func (s *Sender) abridge(m message) message {
	if s.terse {
		m.unnamed, m.lines, m.link = nil, []string{"The receiver refused the details. The dashboard has them"}, ""
	}
	return m
}

// send makes one attempt, and reports whether the state must be stored.
func (s *Sender) send(ctx context.Context, input Input, now time.Time) (changed bool, err error) {
	d := s.prepare(input, now)
	err = s.deliver(ctx, d.requests)
	_, partial := errors.AsType[*PartialError](err)
	if ctx.Err() != nil && err != nil && !partial {
		return false, nil
	}
	if s.Report != nil && (len(d.requests) > 0 || s.failures > 0) {
		s.Report(err)
	}
	if partial {
		s.logf("sent to %s: %s; but %v", s.Host(), d.headline, err)
	} else if err != nil {
		if giveUp := s.noteFailure(err); giveUp == nil || !s.SkipFailed {
			return false, giveUp
		}
		s.logf("the message is skipped: %v", err)
	} else if d.headline != "" {
		s.logf("sent to %s: %s", s.Host(), d.headline)
	}
	if s.failures, s.refusals, s.terse = 0, 0, false; s.Template.PerIncident() {
		if s.notBefore = time.Now().Add(time.Duration(len(d.requests)) * eventSpacing); d.unfinished {
			return false, nil
		}
		s.accepted, d.requests = nil, nil // events do not count as messages
	}
	changed = s.HasNews() || d.reminds || d.board.held != s.board.held || s.board.alerts == nil && s.state.Settled < s.state.Step
	s.board, s.state.ToldAt = d.board, d.board.toldAt
	if s.advance(input.Step); d.reminds {
		s.state.RemindedAt = now
	}
	s.state.Notices = slices.DeleteFunc(s.state.Notices, func(n Notice) bool { return n.Over })
	for i := range s.state.Notices {
		s.state.Notices[i].Told = true
	}
	s.firstNews, s.lastNews, s.sentAt = time.Time{}, time.Time{}, now
	if len(d.requests) > 0 {
		if s.repaidAt.Before(now) {
			s.repaidAt = now
		}
		s.repaidAt, s.notBefore = s.repaidAt.Add(messageEvery), time.Now().Add(minSpacing)
	}
	return changed, nil
}

// SendTest makes one attempt to deliver a test message with a text.
func (r *Receiver) SendTest(ctx context.Context, text string) error {
	s := NewSender(r, State{Notices: []Notice{{Kind: kindTest, Text: text}}}, nil)
	return r.deliver(ctx, s.prepare(Input{}, time.Now()).requests)
}

// deliver sends until the first failure.
func (r *Receiver) deliver(ctx context.Context, requests []request) (err error) {
	for _, q := range requests {
		attempt, cancel := context.WithTimeout(ctx, r.Timeout)
		if r.Format == Email {
			err = r.Mailer.Send(attempt, q.subject, string(q.body))
		} else {
			err = r.Target.Post(attempt, q.header, q.body, q.secret)
		}
		if _, partial := errors.AsType[*PartialError](err); err != nil && !partial && attempt.Err() != nil && ctx.Err() == nil {
			err = fmt.Errorf("%s took longer than %s %s", r.Host(), cmp.Or(r.TimeoutName, "the timeout of"), r.Timeout)
		}
		cancel()
		if refusal, ok := errors.AsType[*webhook.Refusal](err); ok && refusal.Permanent() && r.Advice != "" {
			return fmt.Errorf("%w; %s", err, r.Advice)
		} else if err != nil {
			return err
		} else if q.accepted != nil {
			q.accepted()
		}
	}
	return nil
}

// noteFailure schedules the next attempt, or returns an error if this was the last one. Without a
// limit on Tries even a permanent refusal is retried, slowly: a proxy responds with 404 while its
// backend restarts, and nobody hears of a sender that has given up.
func (s *Sender) noteFailure(err error) error {
	s.failures++
	pause := backoff.Exponential{First: s.RetryPause, Max: maxPause}.Delay(int(s.failures))
	last := s.failures == s.Tries

	refusal, responded := errors.AsType[*webhook.Refusal](err)
	if responded && refusal.Permanent() {
		pause, last = s.noteRefusal(refusal), s.Tries > 0
	} else {
		s.refusals = 0
	}
	if responded {
		pause = max(pause, min(refusal.RetryAfter, maxRetryAfter))
	}

	s.notBefore = time.Now().Add(pause)
	switch {
	case last && s.failures == 1:
		return fmt.Errorf("sending alerts failed once: %w", err)
	case last:
		return fmt.Errorf("sending alerts failed %d times: %w", s.failures, err)
	}
	s.logf("sending alerts failed: %v; next try in %s", err, words.Duration(pause))
	return nil
}

// noteRefusal returns the pause after a permanent refusal.
func (s *Sender) noteRefusal(refusal *webhook.Refusal) time.Duration {
	if s.refusals++; s.refusals == 1 {
		s.refusedAt = time.Now()
	}

	blamesContent := refusal.Status == http.StatusBadRequest || refusal.Status == http.StatusRequestEntityTooLarge
	s.terse = s.terse || blamesContent && !refusal.Gone()

	if s.refusals <= len(s.RefusalPauses) {
		return s.RefusalPauses[s.refusals-1]
	}
	return max(maxPause, refusal.GonePause(time.Since(s.refusedAt).Truncate(time.Second)))
}
