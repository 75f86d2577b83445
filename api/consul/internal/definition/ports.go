package definition

import (
	"strings"

	"github.com/rollcall/rollcall/internal/catalog"
)

// checkPorts applies Consul's rules to the named ports of a new registration. Unlike Consul it accepts
// a Port that repeats the default port, so that a client can register a service as it has read it.
func checkPorts(s *catalog.Service) error {
	if len(s.Ports) == 0 {
		return nil
	}

	names := map[string]bool{}
	var defaults []uint16
	for _, p := range s.Ports {
		switch {
		case strings.TrimSpace(p.Name) == "" || p.Port == 0:
			return invalid("Invalid Ports: want a Name and a Port above 0 in each")
		case names[p.Name]:
			return invalid("Invalid Ports: the name %q is repeated", p.Name)
		case p.Default:
			defaults = append(defaults, p.Port)
		}
		names[p.Name] = true
	}

	switch {
	case len(defaults) != 1:
		return invalid("Invalid Ports: %d are marked as Default: want exactly one", len(defaults))
	case s.Port != 0 && s.Port != defaults[0]:
		return invalid("Invalid Ports: Port is also given: want one of them")
	}
	return nil
}
