package rest

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/incident/ledger"
	"github.com/rollcall/rollcall/internal/incident/mailwatch"
	"github.com/rollcall/rollcall/internal/protocol/lockname"
	"github.com/rollcall/rollcall/internal/status"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/core"
)

// Incidents serves the routes of incidents, silences, expectations and kept drains.
type Incidents struct {
	*ops.Service
	fleets sharedScan[map[uint64][]wire.IncidentMailbox] // see mailwatch.Mailboxes
}

// NewIncidents returns the routes of a service.
func NewIncidents(service *ops.Service) *Incidents {
	s := &Incidents{Service: service}
	s.fleets.scan = func(node backend.Node) (map[uint64][]wire.IncidentMailbox, time.Duration) {
		return mailwatch.Mailboxes(node.View, service.Incidents.Stored())
	}
	return s
}

// GetIncidents lists the incidents of a namespace.
func (s *Incidents) GetIncidents(_ context.Context, r *exchange.Request) (exchange.Response, error) {
	open, ended := r.Query.IncidentStates()
	cause := r.Query.IncidentCause()
	service, subject := r.Query.Text(params.Service, params.IsService), r.Query.Text(params.Subject, params.IsLockName)
	since, offset, limit := wire.Time(r.Query.Time(params.Since, 0)), r.Query.Offset(), r.Query.Limit()
	if err := r.Query.Err(); err != nil {
		return exchange.Response{}, err
	}
	names, lock := params.Readings(subject), wire.Subject{Kind: wire.SubjectLock, Name: lockname.Key(subject)}
	matches := func(in *incident.Incident) bool {
		if cause != "" && in.Cause != cause {
			return false
		}
		return in.NS == r.NS && (service == "" || in.Service == service) &&
			(subject == "" || in.Subject == lock || slices.ContainsFunc(names, func(name string) bool { return isAbout(in, name) }))
	}
	snapshot := s.snapshotFor(r)
	body := wire.Incidents{Incidents: []wire.Incident{}, Replicated: snapshot.Replicated}
	add := func(in *incident.Incident) {
		if body.Total++; body.Total > offset && len(body.Incidents) < limit {
			body.Incidents = append(body.Incidents, status.Visible(in, r.Caller).Wire())
		}
	}
	for _, in := range snapshot.Open {
		if !matches(in) {
			continue
		}
		if body.Open++; open {
			add(in)
		}
	}
	if ended {
		for _, in := range snapshot.Ended {
			if in.EndedAt >= since && matches(in) {
				add(in)
			}
		}
	}
	return exchange.OK(body), nil
}

// isAbout reports whether name is that of an incident's subject, the id of its lease, or one of its mailboxes.
func isAbout(in *incident.Incident, name string) bool {
	if in.Subject.Kind == wire.SubjectMachine {
		return strings.EqualFold(in.Subject.Name, name) || incident.LeaseID(in.Subject) == name
	}
	return in.Subject.Name == name || in.HasMailbox(name)
}

// GetIncident returns one incident, open or ended, with a page of its mailboxes.
func (s *Incidents) GetIncident(_ context.Context, r *exchange.Request) (exchange.Response, error) {
	offset := r.Query.Offset()
	if err := r.Query.Err(); err != nil {
		return exchange.Response{}, err
	}

	in, err := findIncident(s.snapshotFor(r), r)
	if err != nil {
		return exchange.Response{}, err
	}

	in = status.Visible(in, r.Caller)
	body := in.Wire()
	if in.Finding.Mail != nil {
		boxes, unknown := s.mailboxesOf(in)
		boxes = boxes[min(offset, len(boxes)):]
		body.Mailboxes = boxes[:min(len(boxes), wire.MaxLimit)]
		body.UnlistedMailboxes = len(boxes) - len(body.Mailboxes) + unknown
	}
	return exchange.OK(body), nil
}

// mailboxesOf returns the mailboxes of an incident about mail, and counts those whose ids are not known. While the
// incident is open, the replica knows the ones that it does not list.
func (s *Incidents) mailboxesOf(in *incident.Incident) (boxes []wire.IncidentMailbox, unknown int) {
	mail := in.Finding.Mail
	if mail.Unlisted > 0 && in.IsOpen() {
		if all := s.fleets.latest(s.Service).value[in.ID]; all != nil {
			return all, 0
		}
	}
	return mail.InTrouble(), mail.Unlisted
}

// PostDismiss ends an incident. One that has ended already is returned as it is.
func (s *Incidents) PostDismiss(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	f := r.Members()
	reason, author := f.Note()
	stored, err := s.beginWrite(ctx, r, f.Done())
	if err != nil {
		return exchange.Response{}, err
	}
	in, err := findIncident(stored, r)
	if err == nil && in.IsAboutCluster() && !r.Caller.OwnsCluster() {
		err = s.Access.ForbidCluster(r.Caller, in.Subject.Name, fmt.Sprintf("incident %d is about the cluster itself: use a token without bindings", in.ID))
	}
	if err == nil && in.IsOpen() {
		open := in
		for err == nil && in.IsOpen() { // again if another failure was committed first; ctx has a deadline
			err = s.commit(ctx, ledger.Dismiss(wire.Dismissal{Author: authorOf(r, author), Reason: reason, At: s.now()}, in), "dismissals")
			if err = cmp.Or(err, ctx.Err()); err == nil {
				in, err = findIncident(s.Incidents.Stored(), r)
			}
		}
		r.Audit("dismiss", err, "ns", r.NS, "subject", open.Title(), "incident", open.ID)
	}
	if err != nil {
		return exchange.Response{}, err
	}
	return exchange.OK(in.Wire()), nil
}

// findIncident returns the incident that the path names, if it is in the namespace of the request.
func findIncident(s *ledger.Snapshot, r *exchange.Request) (*incident.Incident, error) {
	id, _ := strconv.ParseUint(r.ID, 10, 64) // the route has checked it
	for _, list := range [...][]*incident.Incident{s.Open, s.Ended} {
		if i := slices.IndexFunc(list, func(in *incident.Incident) bool { return in.ID == id && in.NS == r.NS }); i >= 0 {
			return list[i], nil
		}
	}
	return nil, wire.NewProblem(wire.CodeNotFound, fmt.Sprintf("namespace %s has no incident %d: rollcall incidents --all lists them", r.NS, id))
}

// snapshotFor returns the incidents for a read. They are at least as new as the revision in its headers.
func (s *Incidents) snapshotFor(r *exchange.Request) *ledger.Snapshot {
	r.View(func(*registry.Replica, time.Duration) {})
	return s.Incidents.Snapshot()
}

// beginWrite is prepareWrite, and returns the records.
func (s *Incidents) beginWrite(ctx context.Context, r *exchange.Request, invalid error) (*ledger.Snapshot, error) {
	if err := prepareWrite(ctx, s.Service, r, access.PermissionManageIncidents, invalid); err != nil {
		return nil, err
	}
	return s.Incidents.Stored(), nil
}

// prepareWrite checks the namespace and the result of decoding the request. It returns
// when the replica has every write that was acknowledged before the request, by whichever node.
func prepareWrite(ctx context.Context, s *ops.Service, r *exchange.Request, permission string, invalid error) error {
	if err := cmp.Or(s.Access.AuthorizeNamespace(r.Caller, permission, r.NS), invalid); err != nil {
		return err
	}
	return s.AwaitConsistency(ctx, backend.Linearizable)
}

// commit commits a command, and returns its refusal as an error. what names its records.
func (s *Incidents) commit(ctx context.Context, c *registry.WriteIncidents, what string) error {
	result, err := s.Commit(ctx, c)
	if err != nil {
		return err
	}
	return refusalOf(c, result.Code, what)
}

// rehearse returns the refusal that commit would return now, and writes nothing.
func (s *Incidents) rehearse(c *registry.WriteIncidents, what string) error {
	var code core.Code
	s.Node.View(func(r *registry.Replica, _ time.Duration) { code = r.CheckIncidents(c) })
	return refusalOf(c, code, what)
}

func refusalOf(c *registry.WriteIncidents, code core.Code, what string) error {
	switch code {
	case core.OK:
		return nil
	case core.OverQuota:
		return wire.NewProblem(wire.CodeQuotaExceeded,
			fmt.Sprintf("a namespace has at most %d %s, and a cluster %d: delete those that are not needed", c.LimitPerNS, what, c.Limit))
	default:
		return fmt.Errorf("the command for %s was refused with code %d", what, code)
	}
}

// now returns the time by the leader's wall clock, with which silences and graces are compared.
func (s *Incidents) now() (now wire.Time) {
	s.Node.View(func(r *registry.Replica, mono time.Duration) { now = wire.Time(r.WallNow(mono)) })
	return now
}

// authorOf returns who makes a change. A caller with a token cannot choose that.
func authorOf(r *exchange.Request, given string) string {
	if t := r.Caller.Token; t != nil {
		return cmp.Or(t.Name, "token "+t.ID)
	}
	return given
}
