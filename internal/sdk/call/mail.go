package call

import (
	"crypto/rand"
	"encoding/base64"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/url"
	"strconv"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// MailboxPath returns the URL path of a mailbox.
func MailboxPath(id string) string { return wire.PathMailboxes + "/" + url.PathEscape(id) }

// MessagePath returns the URL path of a message in a mailbox.
func MessagePath(id, message string) string {
	return MailboxPath(id) + "/messages/" + url.PathEscape(message)
}

// Message is clientsdk.Message, which documents the fields.
type Message struct {
	ID     string
	From   string
	Body   any
	Binary []byte
	TTL    time.Duration
	Strict bool
}

// Wire returns the message in the form in which it is sent, with an ID. It fails if Body
// cannot be encoded, or if both Body and Binary are set.
func (m Message) Wire() (wire.NewMessage, error) {
	w := wire.NewMessage{ID: m.ID, From: m.From, TTLMS: WholeMS(m.TTL), Strict: m.Strict}
	if w.ID == "" {
		w.ID = NewUUID()
	}
	if m.Binary != nil {
		if m.Body != nil {
			return w, InvalidField("body", "a message has either a Body or Binary, not both")
		}
		w.BodyB64 = new(base64.StdEncoding.EncodeToString(m.Binary))
		return w, nil
	}
	body, err := json.Marshal(m.Body)
	if err != nil {
		return w, fmt.Errorf("encode message: %w", err)
	}
	w.Body = body
	return w, nil
}

// NewUUID returns a random UUID (RFC 9562, version 4).
func NewUUID() string {
	var b [16]byte
	_, _ = rand.Read(b[:]) // never fails
	b[6] = b[6]&0x0f | 0x40
	b[8] = b[8]&0x3f | 0x80

	h := hex.EncodeToString(b[:])
	return h[:8] + "-" + h[8:12] + "-" + h[12:16] + "-" + h[16:20] + "-" + h[20:]
}

// MessagesQuery is admin.MessagesQuery, which documents the fields.
type MessagesQuery struct {
	After uint64
	Limit int
	Wait  time.Duration
}

// Values returns q as the query of a URL.
func (q MessagesQuery) Values() url.Values {
	v := url.Values{"after": {strconv.FormatUint(q.After, 10)}}
	if q.Limit > 0 {
		v.Set("limit", strconv.Itoa(q.Limit))
	}
	if q.Wait > 0 {
		v.Set(transport.ParamWait, strconv.FormatInt(q.Wait.Milliseconds(), 10))
	}
	return v
}
