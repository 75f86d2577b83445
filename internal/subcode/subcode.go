// Package subcode reads the subcode of a problem for the Go client, the commands and the agent.
//
// Nodes of earlier releases send no subcode, so this package derives it from their wording. No other
// Go code may decide anything by the wording of a problem. A new subcode needs no entry here unless
// a client has to recognize its problem from those releases too.
package subcode

import (
	"errors"
	"net/http"
	"regexp"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
)

var boundToNamespaces = regexp.MustCompile(`^token \S+ is bound to the namespaces ([^:]+): use another token for `)

// wordings has the details of older nodes. The first match counts.
var wordings = []struct {
	code    wire.Code
	detail  *regexp.Regexp
	subcode wire.Subcode
}{
	{wire.CodeInvalidRequest, regexp.MustCompile(`^the body could not be read`), wire.SubcodeIncompleteBody},
	{wire.CodeInvalidRequest, regexp.MustCompile(` is there twice$`), wire.SubcodeRepeatedKey},
	{wire.CodeInvalidRequest, regexp.MustCompile(` is not a field of this body`), wire.SubcodeUnknownField},
	{wire.CodeInvalidRequest, regexp.MustCompile(` needs? rules level `), wire.SubcodeRulesLevel},
	{wire.CodeForbidden, regexp.MustCompile(`, which does not grant `), wire.SubcodeMissingPermission},
	{wire.CodeForbidden, boundToNamespaces, wire.SubcodeBoundToNamespaces},
	{wire.CodeForbidden, regexp.MustCompile(`for a message from `), wire.SubcodeForeignSender}, // its detail also has the next wording
	{wire.CodeForbidden, regexp.MustCompile(`bound to the ids`), wire.SubcodeBoundToIDs},
	{wire.CodeForbidden, regexp.MustCompile(`is bound to the services`), wire.SubcodeBoundToServices},
	{wire.CodeNotFound, regexp.MustCompile(`^unknown path`), wire.SubcodeUnknownPath},
	{wire.CodeQuotaExceeded, regexp.MustCompile(`owner-leases`), wire.SubcodeOwnerLeases},
}

// Of returns the subcode of the problem in err, or "".
func Of(err error) wire.Subcode { return problemIn(err).Subcode }

// OfRelay returns the subcode of a relayed request that was forbidden, or "".
func OfRelay(res wire.RelayResult) wire.Subcode {
	if res.Status != http.StatusForbidden {
		return ""
	}
	return Of(&wire.Problem{Code: wire.CodeForbidden, Detail: res.Body, Subcode: res.Subcode})
}

// BoundNamespaces returns the namespaces of the token if err refuses another one, and otherwise nil.
func BoundNamespaces(err error) []string {
	p := problemIn(err)
	if p.Subcode != wire.SubcodeBoundToNamespaces || p.Namespaces == "" {
		return nil
	}
	return strings.Split(p.Namespaces, ",")
}

// WantsID reports whether a node has refused the name of a silence because it is not an id. That
// problem has no subcode: every node that sends subcodes accepts the name of a lock too.
func WantsID(err error) bool {
	p := problemIn(err)
	return p.Code == wire.CodeInvalidRequest && p.Field == "name" && strings.Contains(p.Detail, "want [")
}

// problemIn returns a copy of the problem in err, with the fields that an older node has left out.
// It returns the zero value for other errors.
func problemIn(err error) wire.Problem {
	sent, ok := errors.AsType[*wire.Problem](err)
	if !ok {
		return wire.Problem{}
	}

	p := *sent
	if p.Subcode != "" {
		return p
	}

	for _, w := range wordings {
		if w.code == p.Code && w.detail.MatchString(p.Detail) {
			p.Subcode = w.subcode
			break
		}
	}
	if p.Subcode == wire.SubcodeBoundToNamespaces {
		listed := boundToNamespaces.FindStringSubmatch(p.Detail)[1]
		p.Namespaces = strings.ReplaceAll(listed, ", ", ",")
	}
	return p
}
