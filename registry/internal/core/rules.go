package core

// Levels has the rules level of each feature that a topic implements. The table in registry/rules.go
// describes the features and has the values.
type Levels struct {
	SpareNacked, MailWeight, MailGaps, Senders uint32 // mail
	Tokens, Namespaces, TicketKeys, Removals   uint32 // policy
	Incidents                                  uint32
	Bans                                       uint32
}
