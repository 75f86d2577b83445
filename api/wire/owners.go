package wire

// OwnersPage is one page of GET /v1/owners, by name.
type OwnersPage struct {
	Owners     []ListedOwner `json:"owners"`
	NextCursor string        `json:"next_cursor,omitempty"`
}

// ListedOwner is a row of an OwnersPage.
type ListedOwner struct {
	Presence
	Waiting    int  `json:"waiting,omitempty"`     // see Owner.Waiting
	MailHidden bool `json:"mail_hidden,omitempty"` // the token may not count all mail, so Waiting is zero
}

// WaitingPage is one page of GET /v1/owners/{owner}/messages, oldest first.
type WaitingPage struct {
	Messages   []Message `json:"messages"`
	NextCursor string    `json:"next_cursor,omitempty"`
}

// OwnerMessage is the response of GET /v1/owners/{owner}/messages/{msg}.
type OwnerMessage struct {
	ID      string   `json:"id"`
	State   string   `json:"state"`             // pending, acked or expired
	Message *Message `json:"message,omitempty"` // while it is pending
}

// Canceled is the response of DELETE /v1/owners/{owner}/messages/{msg}.
type Canceled struct {
	ID       string `json:"id"`
	State    string `json:"state"`   // expired, or acked if a device was faster
	Deleted  int    `json:"deleted"` // the message and its copies, as far as this request ended them
	Revision uint64 `json:"revision"`
}
