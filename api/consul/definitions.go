package consul

import (
	"cmp"
	"fmt"
	"maps"
	"net"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
)

const (
	maxName    = 255 // bytes of the id or name of a service, or the name of a node
	maxCheckID = 2 * maxName
	maxTags    = 256
	maxMeta    = 64
	// minDeregisterAfter is Consul's documented minimum. Clients that ask for less rely on it
	// for the time until their first pass.
	minDeregisterAfter = time.Minute
)

// checkDefinition is a check as clients register it under /v1/agent.
type checkDefinition struct {
	ID, CheckID, Name, ServiceID, Status, Notes       string
	TTL                                               checkTTL
	Interval, Timeout, DeregisterCriticalServiceAfter catalog.Duration
	catalog.Probe
	GRPCUseTLS looseBool

	// The kinds of checks that are refused.
	UDP, H2PING, Script, DockerContainerID, OSService, AliasNode, AliasService string
	Args, ScriptArgs                                                           []string

	Namespace, Partition                                     string
	Output, Token, Shell, H2PingUseTLS, ProxyHTTP, ProxyGRPC ignoredValue
}

// looseBool takes any value, because released versions do.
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

// unsupported returns why no agent runs the check, or "".
func (d checkDefinition) unsupported() string {
	switch {
	case cmp.Or(d.Script, d.DockerContainerID) != "" || len(d.Args)+len(d.ScriptArgs) > 0:
		return "rollcall runs no script or Docker checks, because any client could run commands with them: " +
			"run the command yourself, and report its result to a TTL check"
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
func (d checkDefinition) probes() bool { return cmp.Or(d.HTTP, d.TCP, d.GRPC, d.unsupported()) != "" }

func (d checkDefinition) isEmpty() bool {
	probes := d.probes()
	d.Header, d.Args, d.ScriptArgs, d.GRPCUseTLS = nil, nil, nil, false
	return !probes && reflect.ValueOf(d).IsZero()
}

// checkRules says which checks a node takes.
type checkRules struct {
	onAgent        bool          // HTTP, TCP and gRPC checks, and any TTL
	minTTL, maxTTL time.Duration // on the shared node, where a TTL is that of a lease
}

func (s *Server) checkRules() checkRules {
	return checkRules{onAgent: s.agent != nil, minTTL: s.cfg.MinTTL, maxTTL: s.cfg.MaxTTL}
}

// complain returns what is wrong with the kind and the times of a check, or "".
func (rules checkRules) complain(d checkDefinition) string {
	switch ttl := time.Duration(d.TTL); {
	case d.unsupported() != "":
		return d.unsupported()
	case !rules.onAgent && d.probes():
		return "a server does not probe services: run `rollcall agent` on the service's machine and register there, " +
			"or register a check with only a TTL, and pass it"
	case !rules.onAgent && (ttl < rules.minTTL || ttl > rules.maxTTL):
		return fmt.Sprintf("TTL must be from %v to %v", rules.minTTL, rules.maxTTL)
	case !rules.onAgent:
	case d.Interval > 0 && ttl > 0:
		return "Interval and TTL cannot both be specified"
	case d.probes() && d.Interval <= 0:
		return "Interval must be > 0 for HTTP, TCP and gRPC checks"
	case !d.probes() && ttl <= 0:
		return "TTL must be > 0 for TTL checks"
	case d.OutputMaxSize < 0:
		return "OutputMaxSize must not be negative"
	case d.FailuresBeforeWarning > d.FailuresBeforeCritical:
		return "FailuresBeforeWarning must not exceed FailuresBeforeCritical"
	}
	return ""
}

func (rules checkRules) parseCheck(d checkDefinition) (catalog.Check, error) {
	c := catalog.Check{ID: d.CheckID, Name: d.Name, Status: d.Status, Notes: d.Notes}
	switch complaint := rules.complain(d); {
	case complaint != "":
		return c, badRequest("Invalid check: %s", complaint)
	case !fitsPath(c.ID) && !d.probes():
		return c, badRequest("Invalid check ID: %s", pathRule)
	case c.ID == serfHealth || c.ID == catalog.NodeMaintenance || strings.HasPrefix(c.ID, catalog.MaintenancePrefix):
		return c, badRequest("Invalid check: the ID %q is reserved", c.ID)
	case d.HTTP != "":
		c.Type, d.TCP, d.GRPC = "http", "", ""
	case d.TCP != "":
		c.Type, d.GRPC = "tcp", ""
	case d.GRPC != "":
		c.Type, d.Probe.GRPCUseTLS = "grpc", bool(d.GRPCUseTLS)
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
		return badRequest("Invalid check ID: want 1 to %d bytes without control characters", maxCheckID)
	}
	return validateStatus(cmp.Or(c.Status, catalog.Critical))
}

func validateStatus(status string) error {
	if !slices.Contains(catalog.Statuses, status) {
		return badRequest("Invalid check status %q: want passing, warning or critical", status)
	}
	return nil
}

// serviceFields has what the registrations under /v1/agent and /v1/catalog share.
type serviceFields struct {
	Namespace, Partition                      string
	Proxy, Connect, AI, PeerName, ContentHash ignoredValue
}

// serviceDefinition is the body of /v1/agent/service/register.
type serviceDefinition struct {
	catalog.Service
	serviceFields
	Name   string
	Check  checkDefinition
	Checks []checkDefinition
	Token  ignoredValue
}

// registration is a valid serviceDefinition.
type registration struct {
	service *catalog.Service
	checks  []catalog.Check
	skipped bool // some checks were left out
}

// parseService checks a definition, and fills in its defaults. Beside a TTL check the shared node
// skips checks that would need probing, as Fabio registers both.
func (rules checkRules) parseService(d *serviceDefinition) (*registration, error) {
	d.Service.Service = d.Name
	if err := cmp.Or(normalizeService(&d.Service), checkTenancy(d.Namespace, d.Partition)); err != nil {
		return nil, err
	}
	addTaggedAddresses(&d.Service)
	if rules.onAgent && slices.ContainsFunc(d.Checks, checkDefinition.isEmpty) {
		return nil, badRequest("Invalid check: one of Checks is empty: want a TTL, or HTTP, TCP or GRPC with an Interval")
	}
	given := slices.DeleteFunc(append([]checkDefinition{d.Check}, d.Checks...), checkDefinition.isEmpty)
	if len(given) > catalog.MaxChecks {
		return nil, badRequest("Invalid service: want at most %d checks", catalog.MaxChecks)
	}
	reg := &registration{service: &d.Service}
	hasTTL := slices.ContainsFunc(given, func(c checkDefinition) bool { return c.TTL > 0 })
	for i, c := range given {
		if !rules.onAgent && hasTTL && c.TTL <= 0 && c.probes() {
			reg.skipped = true
			continue
		}
		id := "service:" + d.ID
		if len(given) > 1 {
			id = fmt.Sprintf("%s:%d", id, i+1)
		}
		if rules.onAgent { // Consul's configuration files call it so
			id = cmp.Or(c.ID, id)
		}
		c.CheckID, c.Name = cmp.Or(c.CheckID, id), cmp.Or(c.Name, d.CheckName())
		check, err := rules.parseCheck(c)
		if err != nil {
			path := []string{"Check"}
			if index := i - (len(given) - len(d.Checks)); index >= 0 {
				path = []string{"Checks", strconv.Itoa(index)}
			}
			return nil, &keyError{path: path, text: err.Error(), cause: err}
		}
		reg.checks = append(reg.checks, check)
	}
	return reg, nil
}

// addTaggedAddresses adds the tagged addresses that Consul's agent derives from an IP address.
func addTaggedAddresses(s *catalog.Service) {
	ip, family := net.ParseIP(s.Address), "_ipv6"
	if ip == nil {
		return
	}
	if ip.To4() != nil {
		family = "_ipv4"
	}
	own := catalog.ServiceAddress{Address: s.Address, Port: s.DefaultPort()}
	all := map[string]catalog.ServiceAddress{"lan" + family: own, "wan" + family: own}
	maps.Copy(all, s.TaggedAddresses)
	s.TaggedAddresses = all
}

// normalizeService checks a service that a client sent, and fills in its defaults.
func normalizeService(s *catalog.Service) error {
	s.ID, s.Weights = cmp.Or(s.ID, s.Service), cmp.Or(s.Weights, catalog.DefaultWeights)
	s.Tags, s.Meta, s.Datacenter, s.Indexes = listOrEmpty(s.Tags), mapOrEmpty(s.Meta), "", catalog.Indexes{}
	switch {
	case s.Service == "":
		return badRequest("Missing service name")
	case !catalog.IsText(s.Service, maxName) || !catalog.IsText(s.ID, maxName):
		return badRequest("Invalid service name or ID: want at most %d bytes without control characters", maxName)
	case !fitsPath(s.Service) || !fitsPath(s.ID):
		return badRequest("Invalid service name or ID: %s", pathRule)
	case s.Address != "" && !isAddress(s.Address):
		return badRequest("Invalid service address: want a host that clients can reach")
	case s.Kind != "":
		return badRequest("Invalid service kind %q: rollcall has no service mesh", s.Kind)
	case s.Weights.Passing < 1 || s.Weights.Warning < 0:
		return badRequest("Invalid Weights: want Passing of at least 1, and Warning of at least 0")
	case len(s.Tags) > maxTags || len(s.Meta) > maxMeta:
		return badRequest("Invalid service: want at most %d tags and %d pairs of meta", maxTags, maxMeta)
	}
	return nil
}

func isAddress(text string) bool {
	return catalog.IsText(text, wire.MaxAddress) && text != "[::]" && !net.ParseIP(text).IsUnspecified()
}

// fitsPath tells whether a name can be the end of a path. Clients and http.ServeMux drop
// empty segments and dots, and Traefik stops at a listed service that it cannot ask for.
func fitsPath(name string) bool {
	for segment := range strings.SplitSeq(name, "/") {
		if segment == "" || segment == "." || segment == ".." {
			return false
		}
	}
	return true
}

const pathRule = `it becomes part of a URL, so no part between slashes may be empty, "." or ".."`
