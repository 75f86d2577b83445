package config

import (
	"errors"
	"log/slog"
	"math"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api"
)

func TestEveryConfigFieldHasASetting(t *testing.T) {
	var c Config
	rows, names := map[any]int{&c.Dev: 1, &c.Demo: 1, &c.Throwaway: 1, &c.Version: 1, &c.Memory: 1}, map[string]bool{} // the program sets these
	for _, s := range c.Settings() {
		if names[s.Name] {
			t.Errorf("two settings are named %s", s.Name)
		}
		names[s.Name] = true
		rows[s.Field]++
	}
	var checkFields func(path string, v reflect.Value)
	checkFields = func(path string, v reflect.Value) {
		for field, value := range v.Fields() {
			switch kind := value.Kind(); {
			case !field.IsExported(), kind == reflect.Pointer, kind == reflect.Func, kind == reflect.Interface:
			case kind == reflect.Struct:
				checkFields(path+"."+field.Name, value)
			case rows[value.Addr().Interface()] != 1:
				t.Errorf("%s.%s needs exactly one row in Config.Settings, in internal/node/config/settings.go", path, field.Name)
			}
		}
	}
	checkFields("Config", reflect.ValueOf(&c).Elem())
}

func TestRangeErrorsNameTheBounds(t *testing.T) {
	c := Config{NodeID: "n1", DataDir: t.TempDir(), TimeoutMultiplier: math.NaN(), MaxBody: 1023, EventAge: time.Second, MaxWatches: 1_000_001}
	const want = `raft-multiplier NaN: want 0.5 to 50
max-body 1023: want 1024 to 67108864 bytes
event-age 1s: want at least 1m
max-watches 1000001: want 1 to 1,000,000`
	if err := Check(c); err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
	c.TimeoutMultiplier, c.MaxBody, c.EventAge, c.MaxWatches = 0.5, 1024, time.Minute, 1_000_000
	if err := Check(c); err != nil {
		t.Errorf("values at their bounds: %v", err)
	}
}

// TestAddressesAreReadAsPeopleWriteThem: lists with spaces, brackets around an IPv6
// address, and a port where only a host is needed.
func TestAddressesAreReadAsPeopleWriteThem(t *testing.T) {
	for _, test := range []struct{ given, want []string }{
		{[]string{"n1", " n2", "n3:7702 "}, []string{"n1", "n2", "n3:7702"}},
		{[]string{"n1 n2", ""}, []string{"n1", "n2"}},
		{[]string{" "}, []string{" "}}, // a node that was told to join nobody founds nothing
		{nil, nil},
	} {
		c := Config{Join: test.given, AllowedHosts: test.given}
		c.SetDefaults()
		if !slices.Equal(c.Join, test.want) || !slices.Equal(c.AllowedHosts, test.want) {
			t.Errorf("%q: join %q, allowed hosts %q", test.given, c.Join, c.AllowedHosts)
		}
	}
	for given, want := range map[string]string{
		"n1.example": "n1.example", "n1.example:7700": "n1.example", " 10.0.0.1:7702": "10.0.0.1",
		"::1": "::1", "[::1]": "::1", "[::1]:7700": "::1", "": "", "0.0.0.0": "", "[::]:7700": "", ":7700": "",
	} {
		c := Config{Advertise: given, DataDir: "x", NodeID: "n1"}
		c.SetDefaults()
		if err := c.Validate(); c.Advertise != want || err != nil {
			t.Errorf("--advertise %q is %q, want %q; %v", given, c.Advertise, want, err)
		}
	}
	c := Config{Advertise: "http://n1.example/", DataDir: "x", NodeID: "n1"}
	c.SetDefaults()
	if err := c.Validate(); err == nil || !strings.Contains(err.Error(), "want a host name or an IP") {
		t.Errorf("a URL as --advertise: %v", err)
	}
}

// TestASingleNodeMayJoinItself: it founds its cluster, as one without --join does. A node that
// is told to join another one does not.
func TestASingleNodeMayJoinItself(t *testing.T) {
	for join, want := range map[string]int{
		"": 1, "n1": 1, "10.0.0.1": 1, "10.0.0.1:7702": 1, "localhost:7702": 1, "n2": 0, "n1,n2": 0, "10.0.0.1:7703": 0,
	} {
		c := Config{NodeID: "n1", GossipAddr: "0.0.0.0:7702", Advertise: "10.0.0.1", Join: strings.FieldsFunc(join, func(r rune) bool { return r == ',' })}
		if c.SetDefaults(); c.BootstrapExpect != want {
			t.Errorf("--join %q: --bootstrap-expect is %d, want %d", join, c.BootstrapExpect, want)
		}
	}
}

func TestWrongSecuritySettingsAreNamed(t *testing.T) {
	for want, cfg := range map[string]Config{
		"--secret-file":        {Security: Security{SecretMode: "require"}},
		"permit":               {Security: Security{SecretFile: "f", SecretMode: "on"}},
		"secret file missing":  {Security: Security{SecretFile: "missing"}},
		"set both":             {Security: Security{TLSCert: "cert.pem"}},
		"allowed-origins":      {Security: Security{AllowedOrigins: []string{"*"}}},
		"limit tokens":         {Rates: api.Rates{Requests: 5}},
		"namespace-leases":     {Quotas: Quotas{Leases: -1}},
		"max-namespaces":       {Quotas: Quotas{Namespaces: -1}},
		"tenant-share":         {Quotas: Quotas{TenantShare: 101}},
		"namespace-mail-bytes": {Quotas: Quotas{MailBytes: -1}},
	} {
		cfg.NodeID, cfg.DataDir = "n1", "data"
		if err := Check(cfg); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want an error with %q, got %v", want, err)
		}
	}
}

func TestBackupSettingsAreChecked(t *testing.T) {
	data := filepath.Join(t.TempDir(), "data")
	for _, c := range []struct {
		backups Backups
		want    string
	}{
		{Backups{Dir: data + "-backups", Keep: 3}, ""},
		{Backups{Dir: filepath.Dir(data)}, ""},
		{Backups{Dir: data}, "inside data-dir"},
		{Backups{Dir: data + "/../data/backups"}, "inside data-dir"},
	} {
		err := Check(Config{NodeID: "n1", DataDir: data, Backups: c.backups})
		if (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%+v: got %v, want %q", c.backups, err, c.want)
		}
	}
}

func TestRulesAreChecked(t *testing.T) {
	good := Protection{NS: "default", Threshold: 0.3, MinPopulation: 10, MaxHold: time.Minute, Window: time.Minute}
	for name, tt := range map[string]struct {
		change func(p *Protection)
		want   string
	}{
		"no threshold":  {func(p *Protection) { p.Threshold = 0 }, "threshold 0"},
		"all":           {func(p *Protection) { p.Threshold = 1 }, "threshold 1"},
		"not a number":  {func(p *Protection) { p.Threshold = math.NaN() }, "threshold NaN"},
		"population":    {func(p *Protection) { p.MinPopulation = 1 }, "min_population 1"},
		"brief hold":    {func(p *Protection) { p.MaxHold = time.Millisecond }, "max_hold 1ms"},
		"long hold":     {func(p *Protection) { p.MaxHold = 25 * time.Hour }, "max_hold 25h"},
		"window":        {func(p *Protection) { p.Window = 2 * time.Hour }, "window 2h"},
		"negative rate": {func(p *Protection) { p.Rate = -1 }, "rate -1"},
		"no rate":       {func(p *Protection) { p.Rate = math.NaN() }, "rate NaN"},
		"namespace":     {func(p *Protection) { p.NS = "a b" }, `protection of namespace "a b": namespace: want`},
		"service":       {func(p *Protection) { p.Service = "a/b" }, `protection of service "a/b" in namespace "default": service: want`},
	} {
		t.Run(name, func(t *testing.T) {
			p := good
			tt.change(&p)
			if err := checkProtection("protection", []Protection{p}); err == nil || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("got %v, want %q", err, tt.want)
			}
		})
	}
	if err := checkProtection("protection", []Protection{good, good}); err == nil || !strings.Contains(err.Error(), "two rules") {
		t.Errorf("twice: %v", err)
	}
	if err := checkProtection("protection", make([]Protection, maxRules+1)); err == nil || !strings.Contains(err.Error(), "at most 100") {
		t.Errorf("too many: %v", err)
	}
	if err := checkProtection("protection", withRuleDefaults([]Protection{{Threshold: 0.3}})); err != nil {
		t.Errorf("with defaults: %v", err)
	}
	cfg := Config{DataDir: t.TempDir(), Protection: []Protection{{}}}
	if err := cfg.Prepare(); !errors.Is(err, ErrInvalid) || !strings.Contains(err.Error(), "threshold 0") {
		t.Errorf("a node would open: %v", err)
	}
}

func TestUnreachableAdvertisedPortsAreLogged(t *testing.T) {
	var log strings.Builder
	c := Config{Advertise: "n1.example:7700", GossipAddr: ":7702", Logger: slog.New(slog.NewTextHandler(&log, nil)).With("node", "n1")}
	c.SetDefaults()
	c.warnOfAdvertised("n1.example:7700")
	text := log.String()
	if !strings.Contains(text, "the port in --advertise is not used") || !strings.Contains(text, "setting=raft-addr") || strings.Count(text, "\n") != 2 {
		t.Errorf("logged:\n%s", text)
	}
}
