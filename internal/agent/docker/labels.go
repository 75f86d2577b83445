package docker

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"
	"strconv"
	"strings"

	"github.com/rollcall/rollcall/api/consul"
	"github.com/rollcall/rollcall/internal/catalog"
)

const (
	defaultInterval = "5s" // of a label's check

	sigKill, sigTerm, sigRealTime = 9, 15, 34
)

var plainLabels = []string{"enable", "service", "port", "tags", "network", "check.http", "check.tcp", "check.interval", "check.timeout"}

// selects tells whether a container is to be registered.
func (w *Watcher) selects(labels map[string]string) bool {
	enable, given := labels["rollcall.enable"]
	if on, err := strconv.ParseBool(enable); err == nil && !on || labels[composeOneOff] == "True" || labels[composeHook] != "" {
		return false
	}
	return given || labels["rollcall.service"] != "" || slices.Contains(w.cfg.Projects, labels[composeProject])
}

func serviceName(container string, labels map[string]string) string {
	return cmp.Or(labels["rollcall.service"], labels[composeService], container)
}

// endpoint is where a container is reached. An empty address is that of the node.
type endpoint struct {
	address string
	port    uint16
	own     string // the container's own host and port, which checks use; "" without a port

	ports    []uint16 // the candidates; if there are several, it gets none
	networks []string // the candidates; the first has the address
}

// define returns the record that the labels of a container describe. Its checks have FromFile set,
// which tells them from those of the API.
func define(name string, labels map[string]string, at endpoint) (*catalog.Record, error) {
	meta := map[string]string{}
	for _, label := range slices.Sorted(maps.Keys(labels)) {
		key, ours := strings.CutPrefix(label, "rollcall.")
		if metaKey, isMeta := strings.CutPrefix(label, "rollcall.meta."); isMeta {
			meta[metaKey] = labels[label]
		} else if ours && !slices.Contains(plainLabels, key) && !strings.HasPrefix(label, tagPrefix) {
			return nil, fmt.Errorf("unknown label %.64q: after the prefix, want meta.KEY, tag.NAME, %s", label, strings.Join(plainLabels, ", "))
		} else if _, err := strconv.ParseBool(labels[label]); ours && err != nil && (key == "enable" || key == "check.tcp") {
			return nil, fmt.Errorf("%s is %.64q: want true or false", label, labels[label])
		}
	}
	checks := []map[string]any{}
	if path, given := labels["rollcall.check.http"]; given {
		if !strings.HasPrefix(path, "/") { // images have labels, too, and must not choose the host
			return nil, errors.New("rollcall.check.http: want a path, such as /health") // without the value, which may have a password
		}
		checks = append(checks, map[string]any{"HTTP": "http://" + at.own + path, "DisableRedirects": true})
	}
	if on, _ := strconv.ParseBool(labels["rollcall.check.tcp"]); on {
		checks = append(checks, map[string]any{"TCP": at.own})
	}
	for _, c := range checks {
		if at.own == "" {
			return nil, errors.New("its check needs a port: add the label rollcall.port")
		}
		c["Interval"], c["Timeout"] = cmp.Or(labels["rollcall.check.interval"], defaultInterval), cmp.Or(labels["rollcall.check.timeout"], "0s")
	}
	body, _ := json.Marshal(map[string]any{ // cannot fail for these types
		"ID": name, "Name": serviceName(name, labels), "Tags": parseTags(labels),
		"Address": at.address, "Port": at.port, "Meta": meta, "Checks": checks,
	})
	service, err := consul.ParseFileService(body)
	if err != nil {
		return nil, err
	}
	var e catalog.Edit
	service.ApplyTo(&e, "")
	return &catalog.Record{Service: e.Record.Service, Checks: e.Record.Checks}, nil
}

// locate returns the endpoint of c. host is the container whose network it uses, usually c itself.
func (w *Watcher) locate(ctx context.Context, r *run, c, host *container) (at endpoint, err error) {
	if at.ports, err = choosePorts(c); err != nil {
		return at, err
	} else if len(at.ports) == 1 {
		at.port = at.ports[0]
	}
	onHost := host.HostConfig.NetworkMode == "host"
	if !onHost {
		if at.networks, err = w.chooseNetworks(ctx, r, c.Config.Labels, host); err != nil {
			return at, err
		}
		at.address = host.NetworkSettings.Networks[at.networks[0]].address()
	}
	if at.port != 0 {
		at.own = net.JoinHostPort(cmp.Or(at.address, w.cfg.Address()), fmt.Sprint(at.port))
	}
	if w.cfg.Published && len(c.Config.ExposedPorts) == 0 && at.port == 0 { // a worker, which nobody has to reach
		return endpoint{}, nil
	}
	if !w.cfg.Published || onHost {
		return at, nil
	}
	at.networks = nil // all lead to the same published port
	bindings := host.NetworkSettings.Ports[fmt.Sprint(at.port, "/tcp")]
	if len(bindings) == 0 {
		return at, errors.New("--docker-published needs a published TCP port: publish one, choose it with rollcall.port, or set rollcall.enable=false")
	}
	if at.address, at.port = bindings[0].HostIP, parsePort(bindings[0].HostPort); net.ParseIP(at.address).IsUnspecified() {
		at.address = ""
	}
	return at, nil
}

// choosePorts returns the port of the label, else the only published TCP port, else all exposed ones.
func choosePorts(c *container) ([]uint16, error) {
	if text, given := c.Config.Labels["rollcall.port"]; given {
		if port := parsePort(text); port != 0 {
			return []uint16{port}, nil
		}
		return nil, fmt.Errorf("rollcall.port is %.64q: want a number from 1 to 65535", text)
	}

	var exposed, published []uint16
	for name := range c.Config.ExposedPorts {
		if number, isTCP := strings.CutSuffix(name, "/tcp"); isTCP {
			if exposed = append(exposed, parsePort(number)); len(c.NetworkSettings.Ports[name]) > 0 {
				published = append(published, parsePort(number))
			}
		}
	}
	if len(published) == 1 {
		return published, nil
	}
	slices.Sort(exposed)
	return exposed, nil
}

// parsePort returns 0 if text is no port.
func parsePort(text string) uint16 {
	if port, err := strconv.ParseUint(text, 10, 16); err == nil {
		return uint16(port)
	}
	return 0
}

// linuxSignals has the names of the signals from 1. The agent's own system may number them otherwise.
var linuxSignals = strings.Fields(`HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT CHLD CONT STOP TSTP
	TTIN TTOU URG XCPU XFSZ VTALRM PROF WINCH IO PWR SYS`)

// parseSignal returns the number of a STOPSIGNAL, such as SIGQUIT, 3 or SIGRTMIN+3. The default is SIGTERM.
func parseSignal(text string) int {
	name := strings.TrimPrefix(strings.ToUpper(text), "SIG")
	offset, realTime := strings.CutPrefix(name, "RTMIN")
	number, _ := strconv.Atoi(offset) // 0 for a name
	if realTime {
		number += sigRealTime
	}
	return cmp.Or(number, slices.Index(linuxSignals, name)+1, sigTerm)
}
