package core

// Levels has the rules level of each feature that a package under registry/internal implements.
// The table in registry/rules.go describes the features and has the values.
type Levels struct {
	SpareNacked, MailWeight, MailGaps, Senders, Misses uint32 // mail
	Reliable                                           uint32 // mail
	Tokens, Namespaces, TicketKeys, Removals           uint32 // policy
	Incidents                                          uint32
	Locks                                              uint32
	Bans                                               uint32
}
