package lease

import (
	"bytes"
	"net"
	"os"
	"testing"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/advertise"
	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

func TestLoopbackIsReplacedOrWarnedOfInAClusterOfSeveralMachines(t *testing.T) {
	const loopback = "127.0.0.1"
	private := advertise.PrivateAddress()
	for _, c := range []struct {
		name, node, listen string
		given, warns       bool
		want               string
	}{
		{name: "rollcall dev", node: loopback, want: loopback},
		{name: "all interfaces", node: "10.0.0.2", want: private.String()},
		{name: "listens on loopback", node: "10.0.0.2", listen: loopback, want: loopback, warns: true},
		{name: "named by the user", node: "10.0.0.2", given: true, want: loopback, warns: true},
	} {
		t.Run(c.name, func(t *testing.T) {
			if c.want != loopback && !private.IsValid() {
				testenv.Unavailable(t, "a private address")
			}
			clitest.StartFake(t, map[string]string{"GET /v1/cluster": `{"nodes":[{"raft_addr":"` + c.node + `:7701"}]}`})
			client, err := clientsdk.New(clientsdk.Config{Endpoints: []string{os.Getenv(clientsdk.EnvAddr)}})
			if err != nil {
				t.Fatal(err)
			}
			defer client.Close()
			app, err := net.Listen("tcp", c.listen+":0")
			if err != nil {
				t.Fatal(err)
			}
			defer app.Close()
			var said bytes.Buffer
			g := &loopbackGuard{client: client, errOut: &said, port: app.Addr().(*net.TCPAddr).Port, given: c.given}
			if got := g.choose(t.Context(), loopback); got != c.want || (said.Len() > 0) != c.warns {
				t.Errorf("got %s and %q, want %s and a warning: %v", got, &said, c.want, c.warns)
			}
		})
	}
}
