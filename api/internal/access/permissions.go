package access

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/mail"
	"github.com/rollcall/rollcall/registry/policy"
)

// The permissions that roles grant.
const (
	PermissionFind       = "lease:read"
	PermissionFindOwn    = "lease:read-own"
	PermissionWatch      = "watch"
	PermissionRegister   = "lease:grant"
	PermissionRenew      = "lease:renew" // and update
	PermissionRenewBatch = "lease:renew-batch"
	PermissionLeave      = "lease:release"
	PermissionDrain      = "lease:drain"
	PermissionEvict      = "lease:evict"
	PermissionRelease    = "hold:release"

	PermissionManageIncidents = "incident:manage"
	PermissionBan             = "owner:ban"

	PermissionSend        = "msg:send"
	PermissionReceive     = "msg:receive"
	PermissionDeadLetters = "msg:admin"
	PermissionCountMail   = "msg:count"
	PermissionManageMail  = "msg:manage"

	PermissionSession       = "session"
	PermissionReadAccess    = "access:read"
	PermissionReadMetrics   = "metrics:read"
	PermissionReadCluster   = "cluster:read"
	PermissionReadUnsecured = "access:unsecured"
	PermissionBackup        = "cluster:backup"
	PermissionRunCluster    = "cluster:admin"
	PermissionManageTokens  = "token:admin"
	PermissionManageKeys    = "ticket-key:admin"
)

// scope says how the bindings of a token restrict a permission.
type scope uint8

const (
	scopeCluster       scope = iota // the token must have no bindings
	scopeAllNamespaces              // the token must not be bound to namespaces
	scopeAllIDs                     // the token must not be bound to ids or services
	scopeID                         // the namespace and the id must be among the token's
	scopeNamespace                  // the namespace must be among the token's
	scopeNone                       // bindings do not matter
)

var (
	everyRole     = append(wire.Roles(), policy.BackupRole)
	readerRoles   = []string{wire.RoleReader, wire.RoleService, wire.RoleGateway, wire.RoleOperator, wire.RoleAdmin, policy.BackupRole}
	holderRoles   = []string{wire.RoleService, wire.RoleDevice, wire.RoleGateway, wire.RoleAdmin}
	operatorRoles = []string{wire.RoleOperator, wire.RoleAdmin}
	adminRoles    = []string{wire.RoleAdmin}
)

// permissions has the scope of each permission and the roles that grant it. No token has
// a permission that is missing here.
var permissions = map[string]struct {
	scope scope
	roles []string
}{
	PermissionFind:       {scopeNamespace, readerRoles},
	PermissionFindOwn:    {scopeID, []string{wire.RoleDevice}},
	PermissionWatch:      {scopeNamespace, readerRoles},
	PermissionRegister:   {scopeID, holderRoles},
	PermissionRenew:      {scopeID, holderRoles},
	PermissionRenewBatch: {scopeNamespace, []string{wire.RoleService, wire.RoleGateway, wire.RoleAdmin}}, // AuthorizeBatch checks the ids
	PermissionLeave:      {scopeID, holderRoles},
	PermissionDrain:      {scopeID, operatorRoles},
	PermissionEvict:      {scopeID, operatorRoles},
	PermissionRelease:    {scopeID, operatorRoles}, // a release names no id, so it needs them all

	PermissionManageIncidents: {scopeAllIDs, operatorRoles}, // AuthorizeNamespace checks the namespace

	PermissionBan: {scopeAllIDs, []string{wire.RoleGateway, wire.RoleOperator, wire.RoleAdmin}}, // likewise

	PermissionSend:        {scopeNamespace, holderRoles}, // StampSender checks the member from
	PermissionReceive:     {scopeID, holderRoles},
	PermissionDeadLetters: {scopeID, holderRoles},
	PermissionCountMail:   {scopeID, append([]string{wire.RoleOperator}, holderRoles...)},
	PermissionManageMail:  {scopeAllIDs, operatorRoles}, // AuthorizeNamespace checks the namespace

	PermissionSession:       {scopeNone, everyRole},
	PermissionReadAccess:    {scopeNone, everyRole},
	PermissionReadMetrics:   {scopeAllNamespaces, readerRoles},
	PermissionReadCluster:   {scopeNone, operatorRoles}, // GetCluster leaves out other namespaces
	PermissionReadUnsecured: {scopeAllNamespaces, operatorRoles},
	PermissionBackup:        {scopeCluster, []string{policy.BackupRole, wire.RoleAdmin}},
	PermissionRunCluster:    {scopeCluster, adminRoles},
	PermissionManageTokens:  {scopeCluster, adminRoles},
	PermissionManageKeys:    {scopeAllIDs, adminRoles}, // AuthorizeNamespace checks the namespace
}

// grants reports whether the token's role has a permission, whatever its bindings are.
func (t *knownToken) grants(permission string) bool {
	return slices.Contains(permissions[permission].roles, t.Role)
}

func (t *knownToken) coversNamespace(ns string) bool {
	return len(t.Namespaces) == 0 || slices.Contains(t.Namespaces, ns)
}

// AnyID is the id of a request that may affect any id. Only the pattern * matches it.
const AnyID = ""

func (t *knownToken) coversID(id string) bool {
	for _, pattern := range t.IDs {
		if MatchesID(pattern, id) {
			return true
		}
	}
	return len(t.IDs) == 0
}

// MatchesID reports whether an id matches a pattern: an id, or a prefix and a star.
func MatchesID(pattern, id string) bool {
	prefix, isPrefix := strings.CutSuffix(pattern, "*")
	return pattern == id || isPrefix && strings.HasPrefix(id, prefix)
}

// OwnID returns an id that the token covers.
func (t *knownToken) OwnID() string {
	if len(t.IDs) == 0 {
		return AnyID
	}
	return t.IDs[0] // a pattern matches itself
}

// whyForbidden returns why the token may not use a permission on an id, or the zero value if it may.
func (t *knownToken) whyForbidden(permission, ns, id string) denial {
	p := permissions[permission]
	switch {
	case t.ticket.Load() != nil:
		return t.whyTicketForbidden(permission, ns, id)
	case !slices.Contains(p.roles, t.Role) && permission == PermissionBackup:
		return t.roleLacks(permission, "admin, or one from rollcall token create --backup")
	case !slices.Contains(p.roles, t.Role):
		return t.roleLacks(permission, strings.Join(p.roles, " or "))
	case p.scope == scopeCluster && t.IsBound():
		return denial{text: "is bound to a part of the cluster, and " + permission + " concerns all of it: use a token without bindings"}
	case p.scope == scopeAllNamespaces && len(t.Namespaces) > 0:
		return denial{text: "is bound to a part of the cluster, and " + permission + " concerns all of it: use a token with --ns '*'"}
	case p.scope == scopeAllIDs && !t.coversID(AnyID):
		return t.boundToIDs(permission)
	case (p.scope == scopeAllIDs || permission == PermissionRelease) && !t.coversService(AnyID, AnyService):
		return t.boundToServices(permission, AnyService)
	case (p.scope == scopeID || p.scope == scopeNamespace) && !t.coversNamespace(ns):
		return t.boundToNamespaces(ns)
	case p.scope != scopeID || t.coversID(id):
		return denial{}
	case id == AnyID:
		return t.boundToIDs("a request that names no id")
	}
	return t.boundToIDs(problem.Quote(id))
}

// suggestBinding continues the refusal of a request that may only have left out its namespace or id.
// It returns "" for other refusals.
func (t *knownToken) suggestBinding(permission, ns, id string) string {
	switch {
	case t.ticket.Load() != nil || !t.canUse(permission):
	case ns == wire.DefaultNS && !t.coversNamespace(ns):
		return fmt.Sprintf(", or name a namespace of this token with --ns %[1]s (in the API, ns=%[1]s)", t.Namespaces[0])
	case permission == PermissionRegister && id == AnyID && t.coversNamespace(ns):
		return ", or name an id that this token covers"
	}
	return ""
}

func (t *knownToken) roleLacks(permission, otherRoles string) denial {
	return denial{
		text:    fmt.Sprintf("has the role %s, which does not grant %s: use a token of the role %s", t.Role, permission, otherRoles),
		subcode: wire.SubcodeMissingPermission,
	}
}

func (t *knownToken) boundToNamespaces(other string) denial {
	return denial{
		text:    fmt.Sprintf("is bound to the namespaces %s: use another token for %[2]s, created with --ns %[2]s", strings.Join(t.Namespaces, ", "), problem.Quote(other)),
		subcode: wire.SubcodeBoundToNamespaces,
	}
}

func (t *knownToken) boundToIDs(other string) denial {
	return denial{
		text:    fmt.Sprintf("is bound to the ids %s: use another token for %s", strings.Join(t.IDs, ", "), other),
		subcode: wire.SubcodeBoundToIDs,
	}
}

// UsablePermissions returns the permissions that the caller has for some id, sorted.
func (c Caller) UsablePermissions() []string {
	usable := []string{}
	for name := range permissions {
		if c.Token == nil || c.Token.canUse(name) {
			usable = append(usable, name)
		}
	}
	slices.Sort(usable)
	return usable
}

// canUse reports whether the token has a permission within its own bindings.
func (t *knownToken) canUse(permission string) bool {
	ns, id := wire.DefaultNS, AnyID
	if len(t.Namespaces) > 0 {
		ns = t.Namespaces[0]
	}
	if permission != PermissionRelease {
		id = t.OwnID()
	}
	return !t.whyForbidden(permission, ns, id).refuses()
}

// permissionFor returns the permission that the caller needs for an operation. A token
// that may drain leases but not hold them updates with that permission, and
// AuthorizePatch restricts what it changes.
func (c Caller) permissionFor(op Operation) string {
	if op == OpUpdate && c.onlyDrains() {
		return PermissionDrain
	}
	return op.Permission
}

func (c Caller) mayDrain() bool { return c.Token != nil && c.Token.grants(PermissionDrain) }

func (c Caller) onlyDrains() bool { return c.mayDrain() && !c.Token.grants(PermissionRenew) }

// callerKey is the context key of the Caller of a request that is relayed to the Consul API.
type callerKey struct{}

// WithCaller returns a context that carries a caller to PermissionToEnd.
func WithCaller(ctx context.Context, who Caller) context.Context {
	return context.WithValue(ctx, callerKey{}, who)
}

// PermissionToEnd returns the permission that a request needs to end another holder's lease. An operator holds no
// leases, but may evict them, and so can retire a machine.
func PermissionToEnd(ctx context.Context) string {
	if who, _ := ctx.Value(callerKey{}).(Caller); who.Token != nil && who.Token.grants(PermissionEvict) && !who.Token.grants(PermissionLeave) {
		return PermissionEvict
	}
	return PermissionLeave
}

// AuthorizePatch refuses a patch of an operator that changes more than the state.
func (g *Guard) AuthorizePatch(who Caller, p *registry.Patch) error {
	if who.onlyDrains() && (p.State == nil || *p != registry.Patch{NS: p.NS, ID: p.ID, Epoch: p.Epoch, State: p.State}) {
		return g.forbid(who, PermissionRenew, p.NS, p.ID, denial{text: "may change only the state of a lease: send only epoch and state"})
	}
	return nil
}

// CoversNamespace reports whether the caller's bindings include a namespace. None includes
// the hidden namespaces of the Consul API.
func (c Caller) CoversNamespace(ns string) bool {
	return !catalog.IsRecordNS(ns) && (c.Token == nil || c.Token.coversNamespace(ns))
}

// HomeNS returns the namespace in which a request for all namespaces is authorized if it names none: the
// default one if the caller covers it, and otherwise the first of its token.
func (c Caller) HomeNS() string {
	if c.HasTicket() || c.CoversNamespace(wire.DefaultNS) {
		return c.DefaultNS()
	}
	return c.Token.Namespaces[0]
}

// AuthorizeNamespace refuses a foreign namespace, for a permission whose scope does not check it.
func (g *Guard) AuthorizeNamespace(who Caller, permission, ns string) error {
	if who.CoversNamespace(ns) {
		return nil
	}

	why := who.Token.boundToNamespaces(ns)
	why.text += who.Token.suggestBinding(permission, ns, AnyID)
	return g.forbid(who, permission, ns, AnyID, why)
}

// CountsAllMail reports whether the caller may count the mail of every id in its namespaces.
func (c Caller) CountsAllMail() bool {
	return c.Token == nil || c.Token.grants(PermissionCountMail) && c.Token.coversID(AnyID)
}

// MayCountMail reports whether the caller may learn that the mailbox of an id has messages.
func (c Caller) MayCountMail(ns, id string) bool {
	t := c.Token
	return t == nil || !c.HasTicket() && t.grants(PermissionCountMail) && t.coversNamespace(ns) && t.coversID(id)
}

// Sender returns the name to which the caller's message is charged. from is that of the message.
func (c Caller) Sender(from string) string {
	switch t := c.ticket(); {
	case t != nil:
		return mail.SenderOwner + t.Owner
	case c.Token != nil:
		return mail.SenderToken + c.Token.ID
	case from != "":
		return mail.SenderFrom + from
	}
	return ""
}

// authorizeSender refuses a message that is sent in the name of a foreign id.
func (g *Guard) authorizeSender(who Caller, ns, from string) error {
	if who.Token == nil || from == "" || who.Token.coversID(from) {
		return nil
	}

	why := who.Token.boundToIDs("a message from " + problem.Quote(from))
	why.subcode = wire.SubcodeForeignSender
	return g.forbid(who, PermissionSend, ns, from, why)
}

// AuthorizeBatch charges a batch to the caller's budget of renewals, and refuses it if it
// would renew a lease of a foreign id or service. It returns the beats to commit.
func (g *Guard) AuthorizeBatch(ctx context.Context, who Caller, ns string, beats registry.Beats) (registry.Beats, error) {
	t := who.Token
	if t == nil {
		return beats, nil
	}
	if wait, ok := g.Rates.AllowRenewals(t.ID, max(1, beats.Len())); !ok {
		return nil, tooManyRenewals(t, wait)
	}
	if err := g.ConfirmRenewal(ctx, who); err != nil {
		return nil, err
	}
	if t.coversID(AnyID) && !who.BoundToServices() {
		return beats, nil
	}
	foreign, service, revision, ahead := g.findForeignID(t, ns, beats)
	if foreign == "" && ahead {
		if err := g.catchUp(ctx); err != nil {
			return nil, err
		}
		foreign, service, revision, ahead = g.findForeignID(t, ns, beats)
	}
	switch {
	case foreign != "" && t.coversID(foreign):
		return nil, g.AuthorizeService(who, PermissionRenewBatch, ns, foreign, service)
	case foreign != "":
		return nil, g.forbid(who, PermissionRenewBatch, ns, foreign, t.boundToIDs(problem.Quote(foreign)))
	case ahead:
		return maskFutureEpochs(beats, revision), nil
	}
	return beats, nil
}

// findForeignID returns the id and the service of a lease that a batch names and the token does not
// cover, or "". ahead is true if the batch has an epoch beyond the revision of the replica, whose id
// the replica cannot know.
func (g *Guard) findForeignID(t *knownToken, ns string, beats registry.Beats) (foreign, service string, revision uint64, ahead bool) {
	g.node.View(func(r *registry.Replica, _ time.Duration) {
		revision = r.Revision()
		for i := range beats.Len() {
			epoch, _ := beats.At(i)
			ahead = ahead || epoch > revision
			in, id, lives := r.Leases().Holder(epoch)
			if !lives || in != ns {
				continue
			}
			if len(t.Services) > 0 {
				service = r.Leases().ServiceOf(epoch)
			}
			if !t.coversID(id) || !t.coversService(id, service) {
				foreign = id
				return
			}
		}
	})
	return foreign, service, revision, ahead
}

// maskFutureEpochs replaces the epochs beyond a revision by one that no lease will have.
// Otherwise a foreign id could get such an epoch before the batch is applied.
func maskFutureEpochs(beats registry.Beats, revision uint64) registry.Beats {
	masked := make(registry.Beats, 0, len(beats))
	for i := range beats.Len() {
		epoch, seq := beats.At(i)
		if epoch > revision {
			epoch = wire.Unknown
		}
		masked = masked.Append(epoch, seq)
	}
	return masked
}

// VisibleProtection leaves out the holds of namespaces that the caller may not read.
func (c Caller) VisibleProtection(p wire.Protection) wire.Protection {
	if c.Token == nil || len(c.Token.Namespaces) == 0 {
		return p
	}
	holds := slices.DeleteFunc(slices.Clone(p.Holds), func(h wire.Held) bool { return !c.Token.coversNamespace(h.NS) })
	return wire.Protection{Active: len(holds) > 0, Holds: holds}
}
