package access

// MayCountMail reports whether the caller may learn that the mailbox of an id has messages.
func (c Caller) MayCountMail(ns, id string) bool {
	t := c.Token
	return t == nil || !c.HasTicket() && t.grants(PermissionCountMail) && t.coversNamespace(ns) && t.coversID(id)
}
