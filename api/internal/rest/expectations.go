package rest

import (
	"context"
	"fmt"
	"slices"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident/ledger"
)

// GetExpectations lists the expectations of a namespace.
func (s *Incidents) GetExpectations(_ context.Context, r *exchange.Request) (exchange.Response, error) {
	return exchange.OK(wire.Expectations{Expectations: expectationsOf(s.Incidents.Stored(), r.NS)}), nil
}

// PostExpectations sets expectations in one command, or in a dry run only says what that would change.
func (s *Incidents) PostExpectations(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	if err := s.Access.AuthorizeNamespace(r.Caller, access.PermissionManageIncidents, r.NS); err != nil { // before the costly validation
		return exchange.Response{}, err
	}
	f := r.Members()
	d := f.Declaration(r.NS, ledger.MaxExpectationsPerNS, s.Limits)
	err := prepareWrite(ctx, s.Service, r, access.PermissionManageIncidents, f.Done())
	if err != nil {
		return exchange.Response{}, err
	}

	plan := planDeclaration(d, expectationsOf(s.Incidents.Stored(), r.NS), s.now())
	if len(plan.Changes) == 0 {
		return exchange.OK(plan), nil
	}
	previewJobs(s.Node.View, r.NS, plan.Changes)

	c := ledger.Declare(r.NS, plan.Expectations, plan.Deleted)
	if d.DryRun {
		return exchange.OK(plan), s.rehearse(c, params.Expectations)
	}

	var changed []wire.Subject
	for _, change := range plan.Changes[:plan.Changed] {
		changed = append(changed, change.Subject)
	}
	err = s.commit(ctx, c, params.Expectations)
	auditSubjects(r, "expect", err, changed...)
	auditSubjects(r, "expect_delete", err, plan.Deleted...)
	return exchange.OK(plan), err
}

// DeleteExpectation deletes an expectation, and returns it as it was.
func (s *Incidents) DeleteExpectation(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	subjects := r.Query.Expected()
	stored, err := s.beginWrite(ctx, r, r.Query.Err())
	if err != nil {
		return exchange.Response{}, err
	}

	for _, subject := range subjects {
		i := slices.IndexFunc(stored.Expectations, func(x wire.Expectation) bool {
			return x.NS == r.NS && params.StoredSubject(x.Subject) == params.StoredSubject(subject)
		})
		if i >= 0 {
			err = s.commit(ctx, ledger.Declare(r.NS, nil, []wire.Subject{subject}), params.Expectations)
			auditSubjects(r, "expect_delete", err, subject)
			return exchange.OK(stored.Expectations[i]), err
		}
	}

	unknown := subjects[0]
	if unknown.Kind == wire.SubjectLock {
		unknown.Name = r.Query.Values.Get(params.Name)
	}
	return exchange.Response{}, wire.NewProblem(wire.CodeNotFound,
		fmt.Sprintf("namespace %s does not expect the %s %s: rollcall expect lists what it does", r.NS, unknown.Kind, unknown.Name))
}

func expectationsOf(stored *ledger.Snapshot, ns string) []wire.Expectation {
	list := []wire.Expectation{}
	for _, x := range stored.Expectations {
		if x.NS == ns {
			list = append(list, x)
		}
	}
	return list
}

// auditSubjects writes one record for some subjects, if there are any. The log shortens a long list.
func auditSubjects(r *exchange.Request, action string, err error, subjects ...wire.Subject) {
	var list []byte
	for _, s := range subjects {
		list = fmt.Appendf(list, ", %s %s", s.Kind, s.Name)
	}
	if len(subjects) > 0 {
		r.Audit(action, err, "ns", r.NS, "subject", string(list[len(", "):]), "count", len(subjects))
	}
}
