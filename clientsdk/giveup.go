package clientsdk

// GiveUp wraps an error that no retry can fix. If a handler of [Client.Inbox] returns it, the message
// becomes a dead letter at once. GiveUp(nil) is nil.
func GiveUp(err error) error {
	if err == nil {
		return nil
	}
	return &giveUpError{err}
}

type giveUpError struct{ cause error }

func (e *giveUpError) Error() string { return e.cause.Error() }
func (e *giveUpError) Unwrap() error { return e.cause }
