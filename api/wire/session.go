package wire

// Subprotocols of GET /v1/session.
const (
	SessionJSON = "rollcall.v1.json" // text frames
	SessionCBOR = "rollcall.v1.cbor" // binary frames

	// SessionParts is SessionJSON in which the server may send a long frame as a series of [Part].
	SessionParts = "rollcall.v1.json.parts"
)

// Values of "op" in the frames that a client sends.
const (
	OpAuth          = "auth" // carries a token or a ticket, as the first frame; later, the next ticket
	OpRegister      = "register"
	OpHeartbeat     = "heartbeat"
	OpHeartbeats    = "heartbeats"
	OpUpdate        = "update"
	OpLeave         = "leave"
	OpSend          = "send"
	OpAck           = "ack"
	OpNack          = "nack"
	OpWatch         = "watch"
	OpUnwatch       = "unwatch"
	OpRegistrations = "registrations"
	OpLookup        = "lookup"
	OpList          = "list"
	OpJoin          = "join"   // registers a device and its memberships of rooms
	OpMissed        = "missed" // asks for MissedMessages, which have this op too
	OpRewind        = "rewind" // asks for the messages of a mailbox again, from the oldest
)

// Values of "op" in the frames that a server sends. OpOK and OpError answer a request; the
// server pushes the others unasked.
const (
	OpOK       = "ok"
	OpError    = "error"
	OpMessage  = "message"
	OpEvent    = "event"
	OpLost     = "lost"
	OpDraining = "draining"
	OpPart     = "part"
)

// Limits of a session.
const (
	MaxFrame          = 128 << 10 // bytes of a client's frame that every server accepts; a server with a larger MaxBody accepts frames up to that size
	MaxInFlight       = 1024      // requests without an answer; at this limit the server stops reading until it has written answers
	MaxSessionLeases  = 10_000    // leases for which a session is sent messages and told of their end
	MaxSessionWatches = 100
	MaxJoinRooms      = 100 // in one OpJoin
	MaxRID            = 128 // bytes of a rid, if it is a string
)

// Joined is the response to OpJoin.
type Joined struct {
	Grant // of the device
	// Rooms is in the order of the request. For a repeated request it lists the device's memberships.
	Rooms []RegisteredLease `json:"rooms"`
}

// PushedMessage carries a message from the mailbox of a lease that belongs to the session.
type PushedMessage struct {
	Op      string  `json:"op"`           // OpMessage
	NS      string  `json:"ns,omitempty"` // empty for DefaultNS
	To      string  `json:"to"`
	Message Message `json:"message"`
	// SessionMS is the age of the session when the frame was sent. It tells a client how late the frame is.
	SessionMS int64 `json:"session_ms"`
}

// Part is a piece of a long frame under SessionParts. Only one frame is in parts at a time, but
// short responses may come between its parts.
type Part struct {
	Op   string `json:"op"` // OpPart
	Text string `json:"text"`
	More bool   `json:"more,omitempty"` // false in the last part, which completes the frame
}

// LostLease says that a lease of the session has ended. It is not sent when the session
// itself gave the lease back.
type LostLease struct {
	Op          string       `json:"op"` // OpLost
	ID          string       `json:"id"`
	Epoch       uint64       `json:"epoch"`
	Certificate *Certificate `json:"certificate"` // nil if the cluster no longer keeps the certificate
}
