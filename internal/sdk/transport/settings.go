package transport

import "time"

// The environment variables that the SDK and the commands read.
const (
	EnvAddr      = "ROLLCALL_ADDR" // endpoints, comma-separated
	EnvNamespace = "ROLLCALL_NS"
	EnvToken     = "ROLLCALL_TOKEN"      // bearer token
	EnvTokenFile = "ROLLCALL_TOKEN_FILE" // path of a file with the token
	EnvCACert    = "ROLLCALL_CACERT"     // path of a PEM file
)

// DefaultRequestTimeout is how long one attempt may take by default. It is more than the 5 s that
// a node waits for a revision.
const DefaultRequestTimeout = 6 * time.Second
