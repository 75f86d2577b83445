package definition

import (
	"cmp"
	"slices"
	"time"

	"github.com/rollcall/rollcall/internal/catalog"
)

const (
	minSessionTTL    = 10 * time.Second
	maxSessionTTL    = 24 * time.Hour
	defaultLockDelay = 15 * time.Second
)

// ParseSession decodes and validates the body of /v1/session/create, and fills in its defaults,
// except for ID and Node.
func (rules Rules) ParseSession(data []byte, warn func(text string)) (*catalog.Session, error) {
	var body struct {
		catalog.Session
		Checks []string // the older name of NodeChecks

		Namespace, Partition ignoredValue
	}
	body.LockDelay = catalog.Duration(defaultLockDelay)
	if err := rules.Decode(data, &body, warn); err != nil {
		return nil, err
	}
	if body.NodeChecks == nil && body.Checks == nil {
		body.NodeChecks = []string{SerfHealth}
	}
	body.NodeChecks = listOrEmpty(append(body.NodeChecks, body.Checks...))
	if body.LockDelay > 0 && body.LockDelay < 1000 { // Consul takes a small number for seconds
		body.LockDelay *= catalog.Duration(time.Second)
	}
	body.Behavior = cmp.Or(body.Behavior, "release")
	return &body.Session, validateSession(&body.Session)
}

func validateSession(s *catalog.Session) error {
	ttl, err := time.ParseDuration(cmp.Or(s.TTL, "0"))
	switch {
	case err != nil || ttl != 0 && (ttl < minSessionTTL || ttl > maxSessionTTL):
		return invalid("Invalid Session TTL %q: want %v to %v", s.TTL, minSessionTTL, maxSessionTTL)
	case s.Behavior != "release" && s.Behavior != "delete":
		return invalid("Invalid Behavior setting %q: want release or delete", s.Behavior)
	case len(s.ServiceChecks) > 0 || slices.ContainsFunc(s.NodeChecks, func(id string) bool { return id != SerfHealth }):
		return invalid("Invalid checks: a session cannot depend on a check: give it a TTL")
	}
	return nil
}
