package node

import (
	"errors"
	"fmt"
	"strconv"
	"sync"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
)

// mailLedger is the model of one mailbox. A message is finished when its handler has succeeded or given up.
//
//   - Within one process, each call has the oldest message that this process has not finished. So a failed
//     message comes again before any later one, and a finished one never does, whatever happens to
//     connections, leases and nodes.
//   - A new process may go back, to the first message whose ack or give-up the cluster does not have. It then
//     repeats all later messages too, in order.
//   - Only a message whose chosen TTL is over may be left out.
type mailLedger struct {
	mu       sync.Mutex // guards the fields below
	messages []*ledgerMessage
	next     int       // the number of the message that the next call must have
	process  int       // that made the last call
	downTill time.Time // all calls fail until then

	calls, failures, replays int
}

// mailTask says what the handler does with a message.
type mailTask struct {
	takes     time.Duration
	failures  int           // of the first calls
	givesUp   bool          // with clientsdk.GiveUp
	isGarbled bool          // the body cannot be decoded
	ttl       time.Duration // 0 for the default
}

type ledgerMessage struct {
	mailTask

	sentAt     time.Time // when the sender began
	isFinished bool
	wasNacked  bool // the cluster has counted an attempt
}

// mayHaveExpired allows for the rounding of TTLs, and for the time that a send takes.
func (m *ledgerMessage) mayHaveExpired() bool {
	return m.ttl != 0 && time.Since(m.sentAt) > m.ttl-time.Second
}

const mailIDPrefix = "00000000-0000-4000-8000-"

func mailID(number int) string { return fmt.Sprintf("%s%012d", mailIDPrefix, number) }

func mailNumber(id string) int {
	number, _ := strconv.Atoi(id[len(mailIDPrefix):])
	return number
}

// add records a message before it is sent, and returns its number.
func (l *mailLedger) add(task mailTask) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.messages = append(l.messages, &ledgerMessage{mailTask: task, sentAt: time.Now()})
	return len(l.messages) - 1
}

func (l *mailLedger) failUntil(t time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.downTill = t
}

func (l *mailLedger) countCalls() int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.calls
}

func (l *mailLedger) mayHaveExpired(m *clientsdk.Received) bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.messages[mailNumber(m.ID)].mayHaveExpired()
}

// mailCall says what one call of the handler does.
type mailCall struct {
	takes    time.Duration
	result   error
	isReplay bool
}

// call records a call of the handler. The error says how it breaks the order.
func (l *mailLedger) call(process int, received *clientsdk.Received) (mailCall, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	number := mailNumber(received.ID)
	err := l.checkOrder(process, number)

	m := l.messages[number]
	m.wasNacked = m.wasNacked || received.Attempts > 0
	call := mailCall{takes: m.takes, isReplay: m.isFinished}
	if call.isReplay {
		l.replays++
	}
	l.calls++
	l.process = process

	if m.failures > 0 || time.Now().Before(l.downTill) {
		m.failures--
		l.failures++
		l.next = number
		call.result = errors.New("the database is down")
		return call, err
	}

	m.isFinished = true
	l.next = number + 1
	if m.givesUp {
		call.result = clientsdk.GiveUp(errors.New("no such customer"))
	}
	return call, err
}

func (l *mailLedger) checkOrder(process, number int) error {
	if number < l.next && (process == l.process || !l.messages[number].isFinished) {
		return fmt.Errorf("process %d goes back: got message %d, want %d", process, number, l.next)
	}

	for earlier := l.next; earlier < number; earlier++ {
		if !l.messages[earlier].mayHaveExpired() {
			return fmt.Errorf("process %d leaves out a message: got message %d, want %d", process, number, earlier)
		}
	}
	return nil
}

// countWaiting returns how many messages wait for a reader that keeps failing. dead has the ids of the dead
// letters. The error names a message whose fate is wrong, or not decided yet.
func (l *mailLedger) countWaiting(dead map[string]bool) (waiting int, _ error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for number, m := range l.messages {
		isDead := dead[mailID(number)]
		wasGivenUp := m.isFinished && (m.givesUp || m.isGarbled)

		switch {
		case isDead && !wasGivenUp && !m.mayHaveExpired():
			return 0, fmt.Errorf("got message %d as a dead letter, want it retried: %+v", number, *m)
		case isDead, m.isFinished && !wasGivenUp:
		case m.mayHaveExpired() && !m.wasNacked: // its sender has accepted that
		case !m.isFinished && time.Now().Before(l.downTill):
			waiting++
		default:
			return 0, fmt.Errorf("got message %d neither handled nor dead, want one of them: %+v", number, *m)
		}
	}
	return waiting, nil
}

func (l *mailLedger) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return fmt.Sprintf("%d messages, %d calls in %d processes, %d failures, %d replays", len(l.messages), l.calls, l.process, l.failures, l.replays)
}
