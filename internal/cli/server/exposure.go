package server

import (
	"net/http"
	"strings"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/internal/node/config"
)

// guardPort makes a handler of the process refuse proxies if its node does.
func guardPort(security *config.Security, h http.Handler) http.Handler {
	if security.LocalOnly() {
		return api.RefuseProxies(h)
	}
	return h
}

// warnOfOpenAccess logs a warning if other machines have all rights without a token.
func warnOfOpenAccess(cfg *config.Config) {
	switch exposure := cfg.Exposure(); {
	case cfg.Security.Required():
	case cfg.Security.SecretFile != "":
		cfg.Logger.Warn("this node still accepts plain text, and requests without a token have all rights: continue with --secret-mode require",
			"mode", cfg.Security.SecretMode)
	case len(exposure) > 0:
		cfg.Logger.Warn("this node is insecure, so everybody who reaches it has all rights: let only a trusted network reach it, or set --secret-file",
			"exposure", strings.Join(exposure, "; "))
	}
}
