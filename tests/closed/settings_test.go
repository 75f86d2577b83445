//go:build deploy && linux

package closed_test

import (
	"fmt"
	"net"
	"strings"
)

// settings are the values that a way gives, by the names of their flags. They have no defaults.
type settings map[string]string

// readSettings merges the configuration file, the variables and the flags, as the program does.
func readSettings(w way, config map[string]any) settings {
	s := make(settings)
	set := func(name, value string) {
		name = strings.ReplaceAll(strings.ToLower(name), "_", "-")
		if hasFlag(w.args[0], name) {
			s[name] = value
		}
	}

	for key, value := range config {
		set(key, fmt.Sprint(value))
	}
	for name, value := range w.env {
		set(strings.TrimPrefix(name, "ROLLCALL_"), value)
	}

	for i, arg := range w.args {
		flag, isFlag := strings.CutPrefix(arg, "--")
		name, value, joined := strings.Cut(flag, "=")
		switch {
		case !isFlag:
		case joined:
			set(name, value)
		case i+1 < len(w.args) && !strings.HasPrefix(w.args[i+1], "--"):
			set(name, w.args[i+1])
		default:
			set(name, "true")
		}
	}
	return s
}

// areOpen reports whether the settings ask for a process that admits anybody. With a secret,
// insecure is no such request: only the mode is.
func (s settings) areOpen() bool {
	if s["secret-file"] != "" {
		return s["secret-mode"] == "permit" || s["secret-mode"] == "prefer"
	}
	return s["insecure"] == "true" || s["insecure"] == "1"
}

// nameOfPort returns the setting that asks for a port, such as "http-addr", or "" if none does.
func (s settings) nameOfPort(port uint16) string {
	for name, value := range s {
		_, given, err := net.SplitHostPort(value)
		if err == nil && strings.HasSuffix(name, "-addr") && given == fmt.Sprint(port) {
			return name
		}
	}
	return ""
}
