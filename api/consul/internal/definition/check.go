package definition

import (
	"cmp"
	"fmt"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rollcall/rollcall/internal/catalog"
)

// checkDefinition is a check as clients register it under /v1/agent.
type checkDefinition struct {
	ID, CheckID, Name, ServiceID, Status, Notes       string
	TTL                                               checkTTL
	Interval, Timeout, DeregisterCriticalServiceAfter catalog.Duration
	catalog.Probe
	GRPCUseTLS looseBool

	Args, ScriptArgs []string // a command; only in files

	// The kinds of checks that are refused.
	UDP, H2PING, Script, DockerContainerID, OSService, AliasNode, AliasService string

	Namespace, Partition                                     string
	Output, Token, Shell, H2PingUseTLS, ProxyHTTP, ProxyGRPC ignoredValue
}

// looseBool takes any value, such as the "" of a template with an unset variable.
type looseBool bool

func (b *looseBool) UnmarshalJSON(data []byte) error {
	set, _ := strconv.ParseBool(strings.Trim(string(data), `"`))
	*b = looseBool(set)
	return nil
}

// Without its TTL, or apart from its service, a check would leave that service passing for ever.
func (checkDefinition) isComplete(given func(string) bool, isBody bool) bool {
	return given("TTL") && (!isBody || given("ServiceID"))
}

// checkTTL is a duration that is negative if it is given as "", as by a template with an unset
// variable. Such a check must not count as none.
type checkTTL catalog.Duration

func (t *checkTTL) UnmarshalJSON(data []byte) error {
	*t = -1
	return (*catalog.Duration)(t).UnmarshalJSON(data)
}

const commandAdvice = "put the command as args into a file of --services, and start the agent with --enable-local-script-checks"

func (d checkDefinition) hasCommand() bool { return len(d.Args)+len(d.ScriptArgs) > 0 }

// unsupported returns why no agent runs the check, or "".
func (d checkDefinition) unsupported() string {
	switch {
	case cmp.Or(d.Script, d.DockerContainerID) != "":
		return "rollcall runs no script through a shell, and no Docker checks: " + commandAdvice
	case d.H2PING != "":
		return "rollcall has no H2PING checks: use a TCP check on that port, or an HTTP or TTL check"
	case cmp.Or(d.UDP, d.OSService) != "":
		return "rollcall has no UDP or OSService checks: use an HTTP, TCP or TTL check"
	case cmp.Or(d.AliasNode, d.AliasService) != "":
		return "rollcall has no alias checks: give the service an HTTP, TCP or TTL check of its own"
	}
	return ""
}

// probes tells whether the agent would have to find out the status by itself.
func (d checkDefinition) probes() bool {
	return d.hasCommand() || cmp.Or(d.HTTP, d.TCP, d.GRPC, d.DNS, d.unsupported()) != ""
}

func (d checkDefinition) isEmpty() bool {
	probes := d.probes()
	d.Header, d.Args, d.ScriptArgs, d.GRPCUseTLS = nil, nil, nil, false
	return !probes && reflect.ValueOf(d).IsZero()
}

// complain returns what is wrong with the kind and the times of a check, or "".
func (rules Rules) complain(d checkDefinition) string {
	switch ttl := time.Duration(d.TTL); {
	case d.unsupported() != "":
		return d.unsupported()
	case d.hasCommand() && !rules.inFile:
		return "rollcall runs no script checks from its API, because any client could run commands with them: " + commandAdvice
	case len(d.Args) > 0 && len(d.ScriptArgs) > 0:
		return "Args and ScriptArgs cannot both be specified"
	case !rules.OnAgent && d.probes():
		return "a server does not probe services: run `rollcall agent` on the service's machine and register there, " +
			"or register a check with only a TTL, and pass it"
	case !rules.OnAgent && (ttl < rules.MinTTL || ttl > rules.MaxTTL):
		return fmt.Sprintf("TTL must be from %v to %v", rules.MinTTL, rules.MaxTTL)
	case !rules.OnAgent:
	case d.Interval > 0 && ttl > 0:
		return "Interval and TTL cannot both be specified"
	case d.probes() && d.Interval <= 0:
		return "Interval must be > 0 for HTTP, TCP, gRPC, DNS and script checks"
	case !d.probes() && ttl <= 0:
		return "TTL must be > 0 for TTL checks"
	case d.OutputMaxSize < 0:
		return "OutputMaxSize must not be negative"
	case d.FailuresBeforeWarning > d.FailuresBeforeCritical:
		return "FailuresBeforeWarning must not exceed FailuresBeforeCritical"
	}
	return ""
}

// ParseCheck validates the body of /v1/agent/check/register, and fills in its defaults.
func (rules Rules) ParseCheck(d Check) (catalog.Check, error) {
	if d.Name == "" {
		return catalog.Check{}, invalid("Missing check name")
	}
	d.CheckID = cmp.Or(d.ID, d.CheckID, d.Name)
	c, err := rules.parseCheck(d)
	return c, cmp.Or(err, CheckTenancy(d.Namespace, d.Partition))
}

func (rules Rules) parseCheck(d checkDefinition) (catalog.Check, error) {
	c := catalog.Check{ID: d.CheckID, Name: d.Name, Status: d.Status, Notes: d.Notes}
	if err := rules.checkExtensions(d); err != nil {
		return c, err
	}

	switch complaint := rules.complain(d); {
	case complaint != "":
		return c, invalid("Invalid check: %s", complaint)
	case !FitsPath(c.ID) && !d.probes():
		return c, invalid("Invalid check ID: %s", pathRule)
	case c.ID == SerfHealth || c.ID == catalog.NodeMaintenance || strings.HasPrefix(c.ID, catalog.MaintenancePrefix):
		return c, invalid("Invalid check: the ID %q is reserved", c.ID)
	case d.hasCommand():
		c.Type, d.Probe.Args = "script", slices.Concat(d.Args, d.ScriptArgs)
	case d.HTTP != "":
		c.Type, d.TCP, d.GRPC = "http", "", ""
	case d.TCP != "":
		c.Type, d.GRPC = "tcp", ""
	case d.GRPC != "":
		c.Type, d.Probe.GRPCUseTLS = "grpc", bool(d.GRPCUseTLS)
	case d.DNS != "":
		c.Type = "dns"
	default:
		c.Type, c.TTL, c.OutputMaxSize = "ttl", time.Duration(d.TTL), max(0, d.OutputMaxSize)
	}
	if d.probes() {
		c.Probe, c.Interval, c.Timeout = &d.Probe, time.Duration(d.Interval), max(0, time.Duration(d.Timeout))
	}
	if d.DeregisterCriticalServiceAfter > 0 {
		c.DeregisterAfter = max(time.Duration(d.DeregisterCriticalServiceAfter), minDeregisterAfter)
	}
	return c, validateCheck(&c)
}

func validateCheck(c *catalog.Check) error {
	if !catalog.IsText(c.ID, maxCheckID) {
		return invalid("Invalid check ID: want 1 to %d bytes without control characters", maxCheckID)
	}
	return ValidateStatus(cmp.Or(c.Status, catalog.Critical))
}

// ValidateStatus refuses a status that no check can have.
func ValidateStatus(status string) error {
	if !slices.Contains(catalog.Statuses, status) {
		return invalid("Invalid check status %q: want passing, warning or critical", status)
	}
	return nil
}
