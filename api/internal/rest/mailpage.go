package rest

import (
	"math"
	"net/http"
	"strconv"

	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry/mail"
)

const (
	// maxPageBytes bounds the bodies of one page of messages.
	maxPageBytes = 4 << 20
	// envelopeBytes is about what a response adds to the body of each message.
	envelopeBytes = 256
)

// askedPageBytes returns the size of the page that a request for messages should get.
func askedPageBytes(r *http.Request) (int, error) {
	text := r.Header.Get(wire.HeaderPageBytes)
	if text == "" {
		return math.MaxInt, nil
	}

	n, err := strconv.Atoi(text)
	if err != nil || n < 1 {
		return 0, problem.Invalid(wire.HeaderPageBytes, "%s: want a number of bytes, at least 1", wire.HeaderPageBytes)
	}
	return n, nil
}

// countFitting returns how many of the messages one page may hold.
func countFitting(messages []mail.Message) int { return countWithin(messages, maxPageBytes, 0) }

// countWithin returns how many of the messages fit into limit bytes, if each takes overhead bytes
// beside its body. The first message always fits.
func countWithin(messages []mail.Message, limit, overhead int) int {
	bytes := 0
	for i := range messages {
		if bytes += int(messages[i].Size) + overhead; bytes > limit && i > 0 {
			return i
		}
	}
	return len(messages)
}
