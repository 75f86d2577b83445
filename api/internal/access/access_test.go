package access

import (
	"context"
	"errors"
	"log/slog"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/rollcall/rollcall/api/internal/backend/backendtest"
	"github.com/rollcall/rollcall/api/internal/metrics"
	"github.com/rollcall/rollcall/api/internal/ratelimit"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/policy"
)

func TestBindingsRestrictPermissions(t *testing.T) {
	token := func(role string, namespaces, ids []string) *knownToken {
		return &knownToken{Token: policy.Token{Role: role, Namespaces: namespaces, IDs: ids}}
	}
	service, admin := token(wire.RoleService, []string{"a"}, []string{"web-*"}), token(wire.RoleAdmin, []string{"a"}, nil)
	for _, c := range []struct {
		token              *knownToken
		permission, ns, id string
		allowed            bool
	}{
		{service, PermissionRenew, "a", "web-1", true},
		{service, PermissionRenew, "a", "db-1", false},
		{service, PermissionRenew, "b", "web-1", false},
		{service, PermissionRenew, "a", AnyID, false},
		{service, PermissionFind, "a", "db-1", true},
		{service, PermissionEvict, "a", "web-1", false},
		{admin, PermissionEvict, "a", "web-1", true},
		{admin, PermissionManageTokens, "a", AnyID, false},
		{admin, "unknown", "a", "web-1", false},
	} {
		if why := c.token.whyForbidden(c.permission, c.ns, c.id); why.refuses() == c.allowed {
			t.Errorf("%s, %s on %s/%s: %q", c.token.Role, c.permission, c.ns, c.id, why)
		}
	}
}

func TestRevocationEndsTheUsesOfAToken(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		node, credential := backendtest.New(0), wire.NewCredential(wire.Pin{})
		node.Apply(&registry.CreateToken{Token: policy.Token{ID: credential.ID, Hash: credential.Hash(), Role: wire.RoleOperator}})
		m, err := metrics.New(prometheus.NewRegistry())
		if err != nil {
			t.Fatal(err)
		}
		guard := NewGuard(Config{Mode: Required}, ratelimit.Rates{}, node, m, slog.Default())
		who, err := guard.Authenticate(t.Context(), Caller{}, credential.Text())
		if err != nil {
			t.Fatal(err)
		}
		ctx, stop := guard.TokenContext(who, "")
		defer stop()
		if time.Sleep(time.Minute); ctx.Err() != nil {
			t.Fatal(context.Cause(ctx))
		}
		node.Apply(&registry.RevokeToken{ID: credential.ID})
		time.Sleep(tokenSweepEvery + tokenCheckAge)
		if p, ok := errors.AsType[*wire.Problem](context.Cause(ctx)); !ok || p.Reason != wire.ReasonRevokedToken {
			t.Errorf("after the revocation: %v", context.Cause(ctx))
		}
	})
}
