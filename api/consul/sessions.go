package consul

import (
	"cmp"
	"net/http"
	"strings"

	"github.com/google/uuid"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/internal/catalog"
)

func (s *Server) createSession(r *request) error {
	session, err := s.rules.ParseSession(r.body, r.warn)
	if err != nil {
		return err
	}
	session.ID, session.Node = uuid.NewString(), cmp.Or(session.Node, r.relayingNode(), s.cfg.NodeName)
	if err := s.admitWrite(r, api.PermissionRegister, s.idOfSession(session)); err != nil {
		return err
	}
	err = s.putRecord(r.Context(), catalog.SessionPrefix+session.ID, func(u *update) error {
		if u.Record = (&catalog.Record{Session: session}); s.onNode(session.Node) == "" {
			return nil
		}
		return u.tieToAgent(session.Node)
	})
	if err != nil {
		return err
	}
	return s.writeJSON(r, map[string]string{"ID": session.ID})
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
