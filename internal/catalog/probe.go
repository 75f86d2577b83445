package catalog

// Probe says how an agent finds out the status of a check. It has either HTTP or TCP.
type Probe struct {
	HTTP             string              `json:",omitempty"` // a URL
	Method, Body     string              `json:",omitempty"`
	Header           map[string][]string `json:",omitempty"`
	DisableRedirects bool                `json:",omitempty"`

	TCP       string `json:",omitempty"` // host:port
	TCPUseTLS bool   `json:",omitempty"`

	TLSServerName string `json:",omitempty"`
	TLSSkipVerify bool   `json:",omitempty"`

	// How many results in a row change the status; 0 is as 1.
	SuccessBeforePassing, FailuresBeforeWarning, FailuresBeforeCritical int `json:",omitempty"`
	OutputMaxSize                                                       int `json:",omitempty"` // 0 is MaxOutput
}
