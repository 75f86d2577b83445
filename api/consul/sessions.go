package consul

import (
	"cmp"
	"net/http"
	"slices"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/internal/catalog"
)

const (
	minSessionTTL    = 10 * time.Second
	maxSessionTTL    = 24 * time.Hour
	defaultLockDelay = 15 * time.Second
)

func validateSession(s *catalog.Session) error {
	ttl, err := time.ParseDuration(cmp.Or(s.TTL, "0"))
	switch {
	case err != nil || ttl != 0 && (ttl < minSessionTTL || ttl > maxSessionTTL):
		return badRequest("Invalid Session TTL %q: want %v to %v", s.TTL, minSessionTTL, maxSessionTTL)
	case s.Behavior != "release" && s.Behavior != "delete":
		return badRequest("Invalid Behavior setting %q: want release or delete", s.Behavior)
	case len(s.ServiceChecks) > 0 || slices.ContainsFunc(s.NodeChecks, func(id string) bool { return id != serfHealth }):
		return badRequest("Invalid checks: a session cannot depend on a check: give it a TTL")
	}
	return nil
}

func (s *Server) createSession(r *request) error {
	var body struct {
		catalog.Session
		Checks []string // the older name of NodeChecks

		Namespace, Partition ignoredValue
	}
	body.LockDelay = catalog.Duration(defaultLockDelay)
	if err := s.decodeBody(r, &body); err != nil {
		return err
	}
	if body.NodeChecks == nil && body.Checks == nil {
		body.NodeChecks = []string{serfHealth}
	}
	body.NodeChecks = listOrEmpty(append(body.NodeChecks, body.Checks...))
	if body.LockDelay > 0 && body.LockDelay < 1000 { // Consul takes a small number for seconds
		body.LockDelay *= catalog.Duration(time.Second)
	}
	body.ID, body.Node, body.Behavior = uuid.NewString(), cmp.Or(body.Node, r.relayingNode(), s.cfg.NodeName), cmp.Or(body.Behavior, "release")
	if err := validateSession(&body.Session); err != nil {
		return err
	}
	if err := s.admitWrite(r, api.PermissionRegister, s.idOfSession(&body.Session)); err != nil {
		return err
	}
	err := s.putRecord(r.Context(), catalog.SessionPrefix+body.ID, func(u *update) error {
		if u.Record = (&catalog.Record{Session: &body.Session}); s.onNode(body.Node) == "" {
			return nil
		}
		return u.tieToAgent(body.Node)
	})
	if err != nil {
		return err
	}
	return s.writeJSON(r, map[string]string{"ID": body.ID})
}

// idOfSession returns the id that a token must cover to write a session: that of its agent, or
// on the shared node its name.
func (s *Server) idOfSession(session *catalog.Session) string {
	if s.onNode(session.Node) != "" {
		return catalog.MachineID(session.Node)
	}
	return catalog.LeaseID(session.Name)
}

// admitSessionWrite admits a write to the session that the path names, if that is found.
func (s *Server) admitSessionWrite(r *request, permission string) (found bool, err error) {
	err = s.admitWriteOn(r, permission, func() (string, bool) {
		stored := s.beginUpdate(catalog.SessionPrefix + r.name).Stored
		if found = stored != nil; !found {
			return "", false
		}
		return s.idOfSession(stored.Session), true
	})
	return found, err
}

func (s *Server) renewSession(r *request) error {
	found, err := s.admitSessionWrite(r, api.PermissionRenew)
	if err != nil {
		return err
	}
	var renewed catalog.Session
	err = s.updateRecord(r.Context(), catalog.SessionPrefix+r.name, func(u *update) error {
		if !found || u.Record == nil {
			return refuse(http.StatusNotFound, "Session id '%s' not found", r.name)
		}
		l := u.readLease(u.hidden(u.key))
		u.renewals, renewed = append(u.renewals, l), *u.Record.Session
		renewed.Indexes = s.showIndexes(r, l)
		return nil
	})
	if err != nil {
		return err
	}
	return s.writeJSON(r, []catalog.Session{renewed})
}

func (s *Server) destroySession(r *request) error {
	found, err := s.admitSessionWrite(r, api.PermissionLeave)
	if err == nil && found {
		_, err = s.removeRecord(r.Context(), catalog.SessionPrefix+r.name)
	}
	if err != nil {
		return err
	}
	return s.writeJSON(r, true)
}

func listSessions(_ *request, v *view) (result, error) {
	return v.selectSessions(func(catalog.Session) bool { return true })
}

func listSessionWithID(r *request, v *view) (result, error) {
	return v.selectSessions(func(s catalog.Session) bool { return s.ID == r.name })
}

func listSessionsOfNode(r *request, v *view) (result, error) {
	return v.selectSessions(func(s catalog.Session) bool { return strings.EqualFold(s.Node, r.name) })
}

func (v *view) selectSessions(wanted func(catalog.Session) bool) (result, error) {
	var sessions []catalog.Session
	for _, r := range v.records {
		if s := *r.Session; wanted(s) {
			s.Indexes = r.Indexes
			sessions = append(sessions, s)
		}
	}
	return listResult(sessions, nil)
}
