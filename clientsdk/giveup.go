package clientsdk

// GiveUp marks an error that no retry can fix. If the handler of [Client.Inbox] returns it, also
// wrapped with %w, the message becomes a dead letter at once, and the later messages continue.
//
// The result has the text of err, and errors.Is and errors.As find err in it. GiveUp(nil) is nil.
func GiveUp(err error) error {
	if err == nil {
		return nil
	}
	return &giveUpError{err}
}

type giveUpError struct{ cause error }

func (e *giveUpError) Error() string { return e.cause.Error() }
func (e *giveUpError) Unwrap() error { return e.cause }
