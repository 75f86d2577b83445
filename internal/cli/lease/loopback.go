package lease

import (
	"context"
	"fmt"
	"io"
	"net/netip"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/advertise"
)

// askTimeout limits each request and connection that a loopbackGuard makes.
const askTimeout = time.Second

// loopbackGuard keeps rollcall run from publishing a loopback address unnoticed.
type loopbackGuard struct {
	client *clientsdk.Client
	errOut io.Writer
	port   int
	given  bool // the user has named the host

	chosen string // "" until the cluster has responded
}

// choose is the lease's Registration.ChooseAddress. It takes the private address only if the command
// accepts connections there, because one that listens on loopback still serves its own machine.
func (g *loopbackGuard) choose(ctx context.Context, address string) string {
	if ip, _ := netip.ParseAddr(address); !ip.IsLoopback() && address != "localhost" {
		return address
	}
	if g.chosen != "" {
		return g.chosen
	}
	asking, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	confined, err := advertise.IsConfined(asking, g.client)
	responded := !clientsdk.IsRetryable(err) && asking.Err() == nil
	switch private := advertise.PrivateAddress(); {
	case confined:
	case !g.given && private.IsValid() && clientsdk.ProbeTCP(netip.AddrPortFrom(private, uint16(g.port)).String(), askTimeout)(ctx) == nil:
		address = private.String()
	case responded:
		fmt.Fprintf(g.errOut, "rollcall: warning: other machines cannot reach the loopback address %s: if they use this instance, give --address an address of this machine\n", address)
	}
	if responded {
		g.chosen = address
	}
	return address
}
