package catalog

import "encoding/json"

// Probe says how an agent finds out the status of a check. It has one of HTTP, TCP, GRPC, DNS and Args.
type Probe struct {
	HTTP             string              `json:",omitempty"` // a URL
	Method, Body     string              `json:",omitempty"`
	Header           map[string][]string `json:",omitempty"`
	DisableRedirects bool                `json:",omitempty"`

	// The files in the agent's directory of secrets that have the values of headers, by header, and the
	// one that has a token for Authorization. Only an agent's files may name them.
	HeaderFiles     map[string]string `json:",omitempty"`
	BearerTokenFile string            `json:",omitempty"`

	StatusCodes []StatusRange `json:",omitempty"` // that pass; without any, 2xx passes and 429 warns
	// The conditions on the body, which only an agent's files may have. All must hold.
	BodyContains, BodyNotContains []string `json:",omitempty"`
	BodyJSON                      []string `json:",omitempty"` // logical expressions of RFC 9535

	TCP       string `json:",omitempty"` // host:port
	TCPUseTLS bool   `json:",omitempty"`

	GRPC       string `json:",omitempty"` // host:port, or host:port/service
	GRPCUseTLS bool   `json:",omitempty"`

	DNS       string   `json:",omitempty"` // the name to look up
	DNSType   string   `json:",omitempty"` // "" is A
	DNSServer string   `json:",omitempty"` // host or host:port; "" is the resolver of the machine
	DNSValues []string `json:",omitempty"` // each must be among the records

	MaxResponseTime Duration `json:",omitempty"` // of a network check; 0 leaves only the timeout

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
	case p.DNS != "":
		return "dns"
	}
	return "http"
}

// ReadsBody reports whether a condition needs the body of the response.
func (p *Probe) ReadsBody() bool {
	return len(p.BodyContains)+len(p.BodyNotContains)+len(p.BodyJSON) > 0
}

// HasConditions reports whether an HTTP check asks for more than Consul's checks do.
func (p *Probe) HasConditions() bool {
	return p.ReadsBody() || len(p.StatusCodes) > 0 || p.MaxResponseTime != 0
}

// SendsSecrets reports whether the request has a header whose value is in a file.
func (p *Probe) SendsSecrets() bool { return len(p.HeaderFiles) > 0 || p.BearerTokenFile != "" }

// StatusRange is an HTTP status such as 200, a class such as 2xx, or a range such as 200-399.
type StatusRange string

// UnmarshalJSON accepts a number as well as a text.
func (r *StatusRange) UnmarshalJSON(data []byte) error {
	if json.Unmarshal(data, (*json.Number)(r)) == nil {
		return nil
	}
	return json.Unmarshal(data, (*string)(r))
}
