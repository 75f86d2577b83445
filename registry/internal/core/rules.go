package core

// The rules levels on which the state of a topic depends. registry.LatestRules describes all levels.
const (
	TokenRules     = 2
	NamespaceRules = 3
	TicketRules    = 3
	RemovalRules   = 4
	SenderRules    = 4
	IncidentRules  = 4
	PeopleRules    = 4
)
