// Package definition decodes and validates what clients of the Consul API register: services,
// checks, nodes and sessions. It has no state and does no I/O. Its errors are worded for the client.
// Errors about a request to the Consul API match catalog.ErrInvalid.
package definition

import (
	"fmt"
	"net"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
)

// SerfHealth is the ID of the check that clients expect every agent's node to have.
const SerfHealth = "serfHealth"

const (
	maxName    = 255 // bytes of the id or name of a service, or the name of a node
	maxCheckID = 2 * maxName
	maxTags    = 256
	maxMeta    = 64
	// minDeregisterAfter is Consul's documented minimum. Clients that ask for less rely on it
	// for the time until their first pass.
	minDeregisterAfter = time.Minute
)

// The bodies of requests. They are aliases because encoding/json puts the names of the underlying
// types into its errors, which clients see.
type (
	Service               = serviceDefinition
	Check                 = checkDefinition
	CatalogRegistration   = catalogRegistration
	CatalogDeregistration = catalogDeregistration
)

// Rules says which definitions a node accepts.
type Rules struct {
	// OnAgent allows HTTP, TCP, gRPC and DNS checks and any TTL, and refuses unknown keys.
	OnAgent bool
	inFile  bool // also allows commands, secrets and conditions on the body
	// MinTTL and MaxTTL limit checks on the shared node, where each TTL check has a lease.
	MinTTL, MaxTTL time.Duration
}

// invalidError matches catalog.ErrInvalid without adding to its own text.
type invalidError string

func (e invalidError) Error() string { return string(e) }
func (invalidError) Unwrap() error   { return catalog.ErrInvalid }

func invalid(format string, args ...any) error { return invalidError(fmt.Sprintf(format, args...)) }

// CheckTenancy refuses every namespace and partition but the default.
func CheckTenancy(namespace, partition string) error {
	for _, name := range []string{namespace, partition} {
		if name != "" && name != "default" {
			return invalid("Invalid namespace or partition %q: leave it out; the setting consul-namespace selects the leases", name)
		}
	}
	return nil
}

// listOrEmpty returns a list that is never encoded as null.
func listOrEmpty(list []string) []string {
	if list == nil {
		return []string{}
	}
	return list
}

func isAddress(text string) bool {
	return catalog.IsText(text, wire.MaxAddress) && text != "[::]" && !net.ParseIP(text).IsUnspecified()
}

// FitsPath tells whether a name can be the end of a path. Clients and http.ServeMux drop
// empty segments and dots, and Traefik stops at a listed service that it cannot ask for.
func FitsPath(name string) bool {
	for segment := range strings.SplitSeq(name, "/") {
		if segment == "" || segment == "." || segment == ".." {
			return false
		}
	}
	return true
}

const pathRule = `it becomes part of a URL, so no part between slashes may be empty, "." or ".."`
