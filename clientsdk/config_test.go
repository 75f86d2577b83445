package clientsdk

import (
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/rollcall/rollcall/internal/sdk/call"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

func TestConfigFromEnv(t *testing.T) {
	t.Setenv(transport.EnvAddr, " http://a:7700, b:7700,,https://c/rollcall/ ")
	t.Setenv(transport.EnvToken, "rc_secret\n")
	t.Setenv(transport.EnvCACert, "")
	config := ConfigFromEnv()
	if config.Token != "rc_secret" {
		t.Errorf("token %q", config.Token)
	}
	c, err := New(config)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	var got []string
	for _, u := range c.transport.Credentials.Endpoints {
		got = append(got, u.String())
	}
	if want := []string{"http://a:7700", "http://b:7700", "https://c/rollcall"}; !slices.Equal(got, want) {
		t.Errorf("endpoints %v, want %v", got, want)
	}
}

func TestWithEnvNamespaceOverridesOnlyIfTheVariableIsSet(t *testing.T) {
	for variable, want := range map[string]string{"shop": "shop", "": "own"} {
		t.Setenv("ROLLCALL_NS", variable)
		if got := (Config{Namespace: "own"}).WithEnvNamespace().Namespace; got != want {
			t.Errorf("ROLLCALL_NS=%s: got %q, want %q", variable, got, want)
		}
	}
}

func TestDefaultEndpoint(t *testing.T) {
	t.Setenv(transport.EnvAddr, "")
	c, err := New(ConfigFromEnv())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	if got := c.transport.Credentials.Endpoints[0].String(); got != transport.DefaultEndpoint {
		t.Errorf("endpoint %s", got)
	}
}

func TestBadConfigurations(t *testing.T) {
	empty := filepath.Join(t.TempDir(), "empty.pem")
	if err := os.WriteFile(empty, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	for name, config := range map[string]Config{
		"scheme":      {Endpoints: []string{"ftp://a"}},
		"no host":     {Endpoints: []string{"http://:7700"}},
		"query":       {Endpoints: []string{"http://a?x=1"}},
		"password":    {Endpoints: []string{"http://u:p@a"}},
		"not a URL":   {Endpoints: []string{"http://a b"}},
		"no CA file":  {CACert: filepath.Join(t.TempDir(), "missing.pem")},
		"empty CA":    {CACert: empty},
		"empty entry": {Endpoints: []string{""}},
		"port":        {Endpoints: []string{"a:77000"}},
		"port 0":      {Endpoints: []string{"http://a:0"}},
		"no port":     {Endpoints: []string{"a:http"}},
	} {
		if _, err := New(config); err == nil {
			t.Errorf("%s: accepted", name)
		}
	}
}

func TestPauses(t *testing.T) {
	r := Retry{Base: 100 * time.Millisecond, Max: time.Second}
	if transport.Retry(r).PauseBefore(0) != 0 {
		t.Error("the first try waits")
	}
	for n, full := range []time.Duration{100, 200, 400, 800, 1000, 1000} {
		full *= time.Millisecond
		seen := map[time.Duration]bool{}
		for range 100 {
			got := transport.Retry(r).PauseBefore(n + 1)
			seen[got] = true
			if got < full/2 || got > full {
				t.Fatalf("pause %d is %v, want %v less up to half", n+1, got, full)
			}
		}
		if len(seen) < 50 {
			t.Errorf("pause %d leaves little to chance: %d values of 100", n+1, len(seen))
		}
	}
}

func TestTTLInMilliseconds(t *testing.T) {
	for ttl, want := range map[time.Duration]int64{
		0: 0, 1: 1, time.Second: 1000, 1500 * time.Microsecond: 2, -1: -1, -time.Millisecond: -1,
	} {
		if got := call.WholeMS(ttl); got != want {
			t.Errorf("%v travels as %d ms, want %d", ttl, got, want)
		}
	}
}
