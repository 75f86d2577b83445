package wire

import (
	"encoding/json"
	"strings"
	"unicode"
)

// NewMessage is the body of POST /v1/mailboxes/{id}/messages.
type NewMessage struct {
	ID      string          `json:"id,omitempty"` // a UUID; if it is empty, the server makes one
	From    string          `json:"from,omitempty"`
	Body    json.RawMessage `json:"body,omitempty"`     // any JSON value; a message has either Body or BodyB64
	BodyB64 *string         `json:"body_b64,omitempty"` // any bytes, base64
	TTLMS   int64           `json:"ttl_ms,omitempty"`   // 1 ms to 30 days; 0 means 24 h
	Strict  bool            `json:"strict,omitempty"`   // later messages wait until this one is acknowledged, expired or dead
	After   string          `json:"after,omitempty"`    // the id of an earlier message to the same recipient, which the cluster must have stored
}

// Sent is the answer to a request that sends or requeues a message.
type Sent struct {
	ID        string `json:"id"`
	Offset    uint64 `json:"offset"`
	Duplicate bool   `json:"duplicate"`
	State     string `json:"state"`
	Revision  uint64 `json:"revision"`
}

// Message is a message as its reader receives it.
type Message struct {
	ID         string          `json:"id"`
	Offset     uint64          `json:"offset"`
	From       string          `json:"from"`
	Body       json.RawMessage `json:"body,omitempty"`
	BodyB64    *string         `json:"body_b64,omitempty"`
	EnqueuedAt Time            `json:"enqueued_at"`
	Attempts   uint32          `json:"attempts"`          // how often it was nacked
	Reason     string          `json:"reason,omitempty"`  // the reason given in the last nack
	Owner      string          `json:"owner,omitempty"`   // the owner to whom it was sent, if any
	Service    string          `json:"service,omitempty"` // the service to which it was sent, if any
	Strict     bool            `json:"strict,omitempty"`  // see NewMessage.Strict
	// Ordered says that a nack of this message holds back the later ones. A reader that nacks it
	// must not handle the messages that it has fetched ahead, and reads them again instead.
	Ordered bool `json:"ordered,omitempty"`
	// Blocking says that the message has failed, and holds back the later ones.
	Blocking bool `json:"blocking,omitempty"`
	// ExpiresInMS is the time that the message had left when the node read it. It is 0 for a dead letter.
	ExpiresInMS int64 `json:"expires_in_ms,omitempty"`
}

// MessagesPage is the answer of GET /v1/mailboxes/{id}/messages.
type MessagesPage struct {
	Messages []Message `json:"messages"`
	Next     uint64    `json:"next"`
	Gap      *Gap      `json:"gap"` // nil if no message was dropped
	// Restarted is true if the mailbox never had the offset after which the client asked.
	// The client has that offset from an earlier cluster, so the page begins with the
	// oldest message.
	Restarted bool `json:"restarted,omitempty"`
}

// Gap is a range of offsets whose messages were dropped, From and To included, with the
// cause.
type Gap struct {
	From  uint64 `json:"from"`
	To    uint64 `json:"to"`
	Cause string `json:"cause"` // "expired"
}

// Ack is the body of POST /v1/mailboxes/{id}/ack. It names the messages by either UpTo or
// IDs.
type Ack struct {
	Epoch uint64   `json:"epoch,omitempty"`
	UpTo  uint64   `json:"up_to,omitempty"`
	IDs   []string `json:"ids,omitempty"`
}

// Acked is the answer to an Ack.
type Acked struct {
	Acked    int    `json:"acked"` // messages that this request acknowledged; those acknowledged before do not count
	Pending  int    `json:"pending"`
	Revision uint64 `json:"revision"`
}

// Nack is the body of POST /v1/mailboxes/{id}/nack.
type Nack struct {
	Epoch   uint64   `json:"epoch,omitempty"`
	IDs     []string `json:"ids"`
	Attempt uint32   `json:"attempt,omitempty"`
	Reason  string   `json:"reason,omitempty"` // see FitReason
	// GiveUp makes dead letters of the messages at once.
	GiveUp bool `json:"give_up,omitempty"`
	// Unordered lets later messages pass these, unless they are strict. It suits a reader with several workers.
	Unordered bool `json:"unordered,omitempty"`
}

// FitReason returns the text of an error in a form that Nack.Reason accepts: control
// characters, such as line feeds, become spaces, bytes that are not UTF-8 are removed, and
// the text is cut to MaxReason bytes.
func FitReason(text string) string {
	text = strings.Map(func(r rune) rune {
		if unicode.IsControl(r) {
			return ' '
		}
		return r
	}, strings.ToValidUTF8(text, ""))
	if len(text) > MaxReason {
		text = strings.ToValidUTF8(text[:MaxReason], "")
	}
	return text
}

// Nacked is the answer to a Nack.
type Nacked struct {
	Nacked   int    `json:"nacked"`
	Dead     int    `json:"dead"` // how many of the nacked messages became dead letters
	Pending  int    `json:"pending"`
	Revision uint64 `json:"revision"`
}

// DeadPage is one page of GET /v1/mailboxes/{id}/dead.
type DeadPage struct {
	Messages   []Message `json:"messages"`
	NextCursor string    `json:"next_cursor,omitempty"`
}

// Mailbox is the answer of GET /v1/mailboxes/{id}.
type Mailbox struct {
	NS          string `json:"ns"`
	ID          string `json:"id"`
	Pending     int    `json:"pending"`
	Dead        int    `json:"dead"`
	Bytes       uint64 `json:"bytes"`         // size of the pending messages
	OldestAgeMS uint64 `json:"oldest_age_ms"` // age of the oldest pending message; 0 if there is none
	LastOffset  uint64 `json:"last_offset"`
}

// MailboxesPage is one page of GET /v1/mailboxes.
type MailboxesPage struct {
	Mailboxes  []MailboxCount `json:"mailboxes"`
	Totals     MailboxTotals  `json:"totals"` // of all pages
	AgeMS      int64          `json:"age_ms"` // time since the node computed the list
	NextCursor string         `json:"next_cursor,omitempty"`
	// Waiting counts the messages to owners that no device has acknowledged. Mailboxes and Totals
	// have only their copies. It is 0 for a token that is bound to ids.
	Waiting int `json:"waiting,omitempty"`
}

// MailboxCount has the counts of a mailbox with pending messages or dead letters.
type MailboxCount struct {
	ID          string `json:"id"`
	Pending     int    `json:"pending"`
	Dead        int    `json:"dead"`
	OldestAgeMS uint64 `json:"oldest_age_ms"` // age of the oldest pending message; 0 if there is none
	// LeaseState is the Instance.State of the id, or "" if it has neither a lease nor a kept end record.
	LeaseState string `json:"lease_state,omitempty"`
}

// MailboxTotals is the sum of a list of mailboxes.
type MailboxTotals struct {
	Mailboxes int `json:"mailboxes"`
	Pending   int `json:"pending"`
	Dead      int `json:"dead"`
}

// MessageStatus is the answer of GET /v1/mailboxes/{id}/messages/{msg}.
type MessageStatus struct {
	ID       string `json:"id"`
	Offset   uint64 `json:"offset"`
	State    string `json:"state"` // pending, acked, dead, expired
	Attempts uint32 `json:"attempts"`
}

// MissedMessages says that a mailbox has lost messages to a service. Only a session that has asked gets it.
type MissedMessages struct {
	Op       string `json:"op"`
	NS       string `json:"ns,omitempty"`
	To       string `json:"to"`
	Service  string `json:"service,omitempty"` // empty if it may be any service
	Revision uint64 `json:"revision"`          // of the latest loss
}
