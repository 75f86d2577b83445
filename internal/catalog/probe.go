package catalog

// Probe says how an agent finds out the status of a check. It has one of HTTP, TCP, GRPC and Args.
type Probe struct {
	HTTP             string              `json:",omitempty"` // a URL
	Method, Body     string              `json:",omitempty"`
	Header           map[string][]string `json:",omitempty"`
	DisableRedirects bool                `json:",omitempty"`

	TCP       string `json:",omitempty"` // host:port
	TCPUseTLS bool   `json:",omitempty"`

	GRPC       string `json:",omitempty"` // host:port, or host:port/service
	GRPCUseTLS bool   `json:",omitempty"`

	// Args is a command, which only an agent's files may have. Keep the name: it lets the key Args of
	// a check's definition hide this field from the decoder of requests.
	Args []string `json:",omitempty"`

	TLSServerName string `json:",omitempty"`
	TLSSkipVerify bool   `json:",omitempty"`
	// TLSWarnDays is how long before its expiry a certificate opens an incident; 0 is never.
	TLSWarnDays int `json:",omitempty"`

	// How many results in a row change the status; 0 is as 1.
	SuccessBeforePassing, FailuresBeforeWarning, FailuresBeforeCritical int `json:",omitempty"`
	OutputMaxSize                                                       int `json:",omitempty"` // 0 is MaxOutput
}

// CheckType returns the Type of a check with this probe.
func (p *Probe) CheckType() string {
	switch {
	case len(p.Args) > 0:
		return "script"
	case p.TCP != "":
		return "tcp"
	case p.GRPC != "":
		return "grpc"
	}
	return "http"
}
