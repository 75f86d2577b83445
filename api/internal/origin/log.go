package origin

import (
	"log/slog"
	"strings"
	"time"

	"github.com/rollcall/rollcall/api/internal/problem"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/loglimit"
)

// refusalLog tells the operator of refused origins, since browsers hide the response from the page.
type refusalLog struct {
	log  *slog.Logger
	each *loglimit.Limiter // so that one busy origin does not hide the others
	all  *loglimit.Limiter // clients can make up any number of origins
}

// WithLog returns a gate that logs the origins that it refuses.
func (g Gate) WithLog(log *slog.Logger) Gate {
	g.refusals = &refusalLog{log.With("check", "origin"), loglimit.New(time.Minute, 64), loglimit.New(5*time.Second, 1)}
	return g
}

func (l *refusalLog) report(origin string) {
	if l == nil {
		return
	}
	cure := "if the page is yours, add its origin to allowed-origins on every node, or to allowed-hosts if it is this node behind a proxy"
	if CheckOrigin(origin) != nil {
		cure = "allowed-origins cannot list this origin: serve the page over HTTP or from an app's own scheme, not from a file or a sandbox"
	}
	origin = strings.Trim(problem.Quote(origin), `"`) // short, and without tokens
	if _, due := l.each.Allow(origin); !due {
		return
	}
	if _, due := l.all.Allow(""); !due {
		l.each.Forget(origin)
		return
	}
	l.log.Warn("refused a request from a page of another origin", "origin", origin, "cure", cure)
}

// reportRemote logs the refusal of a request that came from another machine.
func (l *refusalLog) reportRemote(p *wire.Problem) {
	if l == nil {
		return
	}
	if _, due := l.each.Allow(p.Reason); due {
		l.log.Warn("refused a request that was not made on this machine", "error", p.Detail)
	}
}
