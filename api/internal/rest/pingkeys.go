package rest

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"time"

	"github.com/rollcall/rollcall/api/internal/access"
	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/exchange"
	"github.com/rollcall/rollcall/api/internal/ops"
	"github.com/rollcall/rollcall/api/internal/params"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/incident"
	"github.com/rollcall/rollcall/internal/job"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/policy"
)

// The limits of valid ping keys. They count as tokens, and must leave capacity for those.
const (
	maxPingKeys      = policy.MaxTokens / 2
	maxPingKeysPerNS = 1000
)

// PingKeys serves the ping API of healthchecks.io, and the routes of its keys.
type PingKeys struct{ *ops.Service }

// Ping records a signal of a job. The route has admitted the key.
func (s *PingKeys) Ping(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	key := r.Caller.Token
	report, create := r.Query.KeyedPing(r.NS, r.ID, r.Signal, s.Limits)
	if err := r.Query.Err(); err != nil {
		return exchange.Response{}, err
	}
	if key.Role == policy.PingOutputRole {
		report.Output = params.RunOutput(r.ReadTail(params.MaxReadOutput))
	}
	// The ping counts even if its upload was slow or broke off.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), backend.WriteTimeout)
	defer cancel()
	write, err := s.BeginWrite(r.Caller, len(report.Output))
	if err != nil {
		return exchange.Response{}, err
	}
	defer write.End()
	response := exchange.Response{Media: "text/plain; charset=utf-8"}
	_, _, err = s.ChangeJob(ctx, r.Caller, r.NS, r.ID, func(j *job.Job) error {
		response.Status = exchange.GrantStatus(create && !j.Exists())
		switch {
		case j.Exists():
		case !create && !slices.Contains(key.IDs, r.ID):
			return noJob(r, "declare it with rollcall expect job, or add ?create=1")
		case j.IsInstance() || s.hasIncident(r.NS, r.ID):
			return noJob(r, "the id belongs to an instance or a machine; ping another id, or declare this one with rollcall expect job")
		}
		report, has := report, j.Wire(false)
		service, tags := labelsOf(&key.Token)
		if service != "" && (has.Service == "" || !j.Exists()) {
			report.Ping.Service = &service
		}
		if len(tags) > 0 && (len(has.Tags) == 0 || !j.Exists()) {
			report.Ping.Tags = &tags
		}
		return j.Report(report, s.Limits.MaxPingTTL)
	})
	r.Header.Set("Ping-Body-Limit", strconv.Itoa(params.MaxReadOutput))
	response.Raw = []byte(http.StatusText(response.Status))
	return response, err
}

// hasIncident reports whether an id is down as an instance or a machine, which can outlast its end record.
func (s *PingKeys) hasIncident(ns, id string) bool {
	return slices.ContainsFunc(s.Incidents.Stored().Open, func(in *incident.Incident) bool {
		isAboutLease := in.Subject.Kind != wire.SubjectJob && in.Finding.Mail == nil
		return in.NS == ns && isAboutLease && incident.LeaseID(in.Subject) == id
	})
}

// labelsOf returns what a key gives its jobs.
func labelsOf(key *policy.Token) (service string, tags []string) {
	if len(key.Services) == 0 {
		return "", nil
	}
	return key.Services[0], key.Services[1:]
}

// PostKey creates a key. Only this response has its text.
func (s *PingKeys) PostKey(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	r.Header.Set("Cache-Control", "no-store")
	f := r.Members()
	t := f.NewPingKey(r.NS)
	if err := prepareWrite(ctx, s.Service, r, access.PermissionManageKeys, f.Done()); err != nil {
		return exchange.Response{}, err
	}
	valid := slices.DeleteFunc(pingKeys(s.Node.View), func(k wire.PingKey) bool { return k.RevokedAt != 0 })
	if len(valid) >= maxPingKeys || len(keysOf(valid, r.NS)) >= maxPingKeysPerNS {
		return exchange.Response{}, wire.NewProblem(wire.CodeQuotaExceeded,
			fmt.Sprintf("a namespace has at most %d ping keys, and a cluster %d: revoke some, or let one key name several jobs", maxPingKeysPerNS, maxPingKeys))
	}
	var text string
	t.ID, text, t.Hash = access.NewPingKey()
	t.CreatedBy = r.Caller.TokenID()
	key, err := s.commit(ctx, &registry.CreateToken{Token: t}, r.NS, t.ID)
	r.Audit("ping_key_create", err, "ns", r.NS, "subject", t.ID, "role", t.Role, "ids", t.IDs)
	key.Key = text
	return exchange.Response{Status: http.StatusCreated, Body: key}, err
}

// GetKeys lists the keys of a namespace, oldest first.
func (s *PingKeys) GetKeys(_ context.Context, r *exchange.Request) (exchange.Response, error) {
	if err := s.Access.AuthorizeNamespace(r.Caller, access.PermissionManageKeys, r.NS); err != nil {
		return exchange.Response{}, err
	}
	return exchange.OK(wire.PingKeys{Keys: keysOf(pingKeys(r.View), r.NS)}), nil
}

// DeleteKey revokes a key. A repeated request gets the same response.
func (s *PingKeys) DeleteKey(ctx context.Context, r *exchange.Request) (exchange.Response, error) {
	if err := prepareWrite(ctx, s.Service, r, access.PermissionManageKeys, nil); err != nil {
		return exchange.Response{}, err
	}
	key, err := s.find(r.NS, r.ID)
	if err == nil {
		key, err = s.commit(ctx, &registry.RevokeToken{ID: r.ID}, r.NS, r.ID)
		r.Audit("ping_key_revoke", err, "ns", r.NS, "subject", r.ID)
	}
	return exchange.OK(key), err
}

func (s *PingKeys) commit(ctx context.Context, c registry.Command, ns, id string) (wire.PingKey, error) {
	if err := (&Admin{Service: s.Service}).commitToken(ctx, c, id); err != nil {
		return wire.PingKey{}, err
	}
	return s.find(ns, id)
}

func (s *PingKeys) find(ns, id string) (wire.PingKey, error) {
	for _, k := range keysOf(pingKeys(s.Node.View), ns) {
		if k.ID == id {
			return k, nil
		}
	}
	return wire.PingKey{}, wire.NewProblem(wire.CodeNotFound, fmt.Sprintf("namespace %s has no ping key %s: rollcall ping-key list shows the ids", ns, id))
}

func keysOf(keys []wire.PingKey, ns string) []wire.PingKey {
	return slices.DeleteFunc(keys, func(k wire.PingKey) bool { return k.NS != ns })
}

func pingKeys(view func(func(*registry.Replica, time.Duration))) []wire.PingKey {
	var tokens []policy.Token
	view(func(r *registry.Replica, _ time.Duration) { tokens = r.Policy().Tokens() })
	keys := []wire.PingKey{}
	for _, t := range tokens {
		if t.IsPingKey() {
			service, tags := labelsOf(&t)
			keys = append(keys, wire.PingKey{
				ID: t.ID, NS: t.Namespaces[0], CreatedAt: wire.Time(t.CreatedAt), RevokedAt: wire.Time(t.RevokedAt),
				NewPingKey: wire.NewPingKey{Name: t.Name, Jobs: t.IDs, KeepOutput: t.Role == policy.PingOutputRole, Service: service, Tags: tags},
			})
		}
	}
	return keys
}
