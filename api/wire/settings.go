package wire

// PathSettings is the path of a node's settings.
const PathSettings = "/v1/node/settings"

// NodeSettings is the response of GET /v1/node/settings.
type NodeSettings struct {
	Settings []Setting `json:"settings"`
}

// Setting is the value with which a node runs. The text is meant for people.
type Setting struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}
