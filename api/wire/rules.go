package wire

// PathRaiseRules is the route that raises the rules level.
const PathRaiseRules = "/v1/cluster/raise-rules"

// RulesHeld names the nodes whose setting hold-rules keeps the rules level from rising by itself.
type RulesHeld struct {
	LatestLevel uint32   `json:"latest_level"` // the highest level that the leader supports
	By          []string `json:"by"`
}

// RulesRaised is the response to POST /v1/cluster/raise-rules.
type RulesRaised struct {
	RulesLevel uint32 `json:"rules_level"`
}
