package access

import (
	"encoding/pem"
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/rollcall/rollcall/internal/cli/clitest"
	"github.com/rollcall/rollcall/internal/cli/exit"
)

func TestTokenListShowsTheLastUseOnAnyNode(t *testing.T) {
	const (
		list      = `{"tokens":[{"id":"a","used_at":"2027-01-0%dT10:00:00.000Z"},{"id":"b"}]}`
		olderList = `{"tokens":[{"id":"a"},{"id":"b"}]}`
	)
	serve := func(responses map[string]string) *httptest.Server {
		server := httptest.NewTLSServer(&clitest.FakeNode{Responses: responses})
		t.Cleanup(server.Close)
		return server
	}

	for other, want := range map[string]string{
		fmt.Sprintf(list, 3): "2027-01-03 10:00 UTC",
		fmt.Sprintf(list, 1): "2027-01-02 10:00 UTC",
		olderList:            "2027-01-02 10:00 UTC or later",
		"no JSON":            "2027-01-02 10:00 UTC or later",
	} {
		second := serve(map[string]string{"GET /v1/tokens": other})
		first := serve(map[string]string{
			"GET /v1/tokens":  fmt.Sprintf(list, 2),
			"GET /v1/cluster": fmt.Sprintf(`{"nodes":[{"id":"n2","http_addr":%q}]}`, second.Listener.Addr()),
		})
		ca := filepath.Join(t.TempDir(), "ca.pem")
		if err := os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: first.Certificate().Raw}), 0o600); err != nil {
			t.Fatal(err)
		}

		out, _ := rollcall.Run(t, exit.Done, "token", "list", "-o", "wide", "--addr", first.URL, "--cacert", ca)
		if !regexp.MustCompile(`\na .* ` + want + `\nb .* unknown\n`).MatchString(out) {
			t.Errorf("with %s, want %s in:\n%s", other, want, out)
		}
	}
}
