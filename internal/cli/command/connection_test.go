package command

import (
	"fmt"
	"os"
	"runtime"
	"slices"
	"testing"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/sdk/credentials"
)

func TestLocalEndpoint(t *testing.T) {
	for bound, want := range map[string]string{
		":7700": "http://127.0.0.1:7700", "0.0.0.0:1": "http://127.0.0.1:1", "[::]:1": "http://127.0.0.1:1",
		"10.0.0.1:80": "http://10.0.0.1:80", "": "", "nonsense": "",
	} {
		if got := LocalEndpoint(bound); got != want {
			t.Errorf("%q: got %q, want %q", bound, got, want)
		}
	}
}

// TestTokenFromAPipeChoosesHTTPS: the token is needed for the default endpoint and again for
// the client, but a pipe gives it only once.
func TestTokenFromAPipeChoosesHTTPS(t *testing.T) {
	if runtime.GOOS == "windows" {
		t.Skip("needs /dev/fd")
	}
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	token := wire.NewCredential(wire.Pin{1}).Text()
	fmt.Fprintln(w, token)
	w.Close()
	t.Setenv("ROLLCALL_ADDR", "")
	t.Setenv("ROLLCALL_TOKEN", "")
	t.Setenv("ROLLCALL_TOKEN_FILE", fmt.Sprint("/dev/fd/", r.Fd()))
	var c Remote
	cmd := c.Bind(&cobra.Command{}, nil)
	if err := cmd.PreRunE(cmd, nil); err != nil {
		t.Fatal(err)
	}
	resolved, err := credentials.Of(c.ClientConfig())
	if err != nil {
		t.Fatal(err)
	}
	if got := append(resolved.Endpoints(), resolved.Token()); !slices.Equal(got, []string{"https://127.0.0.1:7700", token}) {
		t.Errorf("got %q", got)
	}
}
