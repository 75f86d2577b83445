package wire

// PathMail is the path of the routes that show who uses the space for mail, and delete mail.
const PathMail = "/v1/mail"

// MailUsage is the response of GET /v1/mail. Both lists have the largest first.
type MailUsage struct {
	Senders    []MailSender    `json:"senders"`
	Recipients []MailRecipient `json:"recipients"`
	AgeMS      int64           `json:"age_ms"` // time since the node computed the lists
}

// MailSender counts the pending messages, copies and dead letters that are charged to a sender.
type MailSender struct {
	NS string `json:"ns"`
	// Sender is owner:NAME for a ticket, token:ID, or from:NAME for a request without either. It is
	// empty for mail whose sender is unknown.
	Sender   string `json:"sender"`
	Messages int    `json:"messages"`
	Bytes    uint64 `json:"bytes"` // bodies, and 512 for each
}

// MailRecipient counts the pending messages, copies and dead letters of either a mailbox or an owner.
type MailRecipient struct {
	NS       string `json:"ns"`
	Mailbox  string `json:"mailbox,omitempty"` // an id that is not a live device
	Owner    string `json:"owner,omitempty"`   // counts the mail that waits for it, and that of its devices
	Messages int    `json:"messages"`
	Bytes    uint64 `json:"bytes"` // bodies, and 512 for each
}

// MailDeleted is the response of DELETE /v1/mail.
type MailDeleted struct {
	Deleted   int    `json:"deleted"`   // messages, copies and dead letters
	Remaining int    `json:"remaining"` // those that are left for another request
	Revision  uint64 `json:"revision"`
}

// Forgotten is the response of DELETE /v1/owners/{id}.
type Forgotten struct {
	Owner     string `json:"owner"`
	Forgotten bool   `json:"forgotten"` // this request has removed the owner's last-seen time
	Deleted   int    `json:"deleted"`   // messages and dead letters
	Remaining int    `json:"remaining"` // those that are left for another request
	Revision  uint64 `json:"revision"`
}
