package agent

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/clientsdk/rollcalltest"
)

func configWithFile(t *testing.T, name, content string) Config {
	cfg := Config{Node: "m1", Services: filepath.Join(t.TempDir(), name), SecretsDir: t.TempDir()}
	saveText(t, cfg.Services, content)
	saveText(t, filepath.Join(cfg.SecretsDir, "0443"), "s3cret")
	return cfg
}

func TestConditionsAreTheSameInEveryFormat(t *testing.T) {
	const want = `{"HTTP":"http://shop.test/","HeaderFiles":{"Port":"0443","body_json":"0443"},"StatusCodes":["200","4xx"],` +
		`"BodyContains":["1.10"],"BodyNotContains":["true","No"],"BodyJSON":["$.Up_Time == 'Yes'"],"MaxResponseTime":500000000}`

	for name, content := range map[string]string{
		"a.yaml": `
check:
  name: c
  http: http://shop.test/
  interval: 1m
  header_files: {Port: 0443, body_json: 0443}
  status_codes: [200, 4xx]
  body_contains: 1.10
  body_not_contains: [true, No]
  body_json: $.Up_Time == 'Yes'
  max_response_time: 500ms`,
		"a.json": `{"check": {"Name": "c", "HTTP": "http://shop.test/", "Interval": "1m", "HeaderFiles": {"Port": "0443", "body_json": "0443"},
			"StatusCodes": [200, "4xx"], "BodyContains": 1.10, "BodyNotContains": [true, "No"], "BodyJSON": ["$.Up_Time == 'Yes'"], "MaxResponseTime": "0.5s"}}`,
		"a.hcl": `check {
			name = "c", http = "http://shop.test/", interval = "1m"
			header_files { Port = "0443" }
			header_files { body_json = "0443" }
			status_codes = [200, "4xx"]
			body_contains = 1.10
			body_not_contains = ["true", "No"]
			body_json = "$.Up_Time == 'Yes'"
			max_response_time = "500ms"
		}`,
	} {
		f, err := readServices(configWithFile(t, name, content))
		if err != nil {
			t.Fatal(err)
		}
		if got := encodeProbe(f.checks[0].Probe); got != want {
			t.Errorf("%s:\ngot  %s\nwant %s", name, got, want)
		}
	}
}

func TestMistakesInConditionsHaveTheirLine(t *testing.T) {
	const (
		service = "services:\n- name: shop\n  checks:\n  - ttl: 1m\n  - interval: 1m\n"
		http    = service + "    http: http://shop.test/\n" // the next line is 7
	)

	for content, want := range map[string]string{
		http + "    status_codes: 20":                            `:7: status_codes: got "20"`,
		http + "    body_json:\n    - $.a\n    - $.b == UP":      `:9: body_json: got "$.b == UP"`,
		http + "    body_json:\n    - !$.errors":                 ":8: body_json: an item is empty: give it a value, and quote",
		http + "    body_contains:":                              ": body_contains: an item is empty",
		http + "    body_json: {$.a: 1}":                         `:7: the key "body_json" wants a list`,
		http + "    method: HEAD\n    body_contains: a":          ":7: method: the response to HEAD has no body",
		http + "    max_response_time: 500":                      ":7: invalid duration",
		http + "    dns_type: MX":                                ":7: Invalid check: dns_type needs a dns check",
		http + "    dns: shop.test":                              "want either HTTP, TCP, GRPC or DNS",
		http + "    header_files:\n      A: 0443\n      B: gone": ":9: header_files: --secrets-dir has no such file",
		service + "    tcp: db:1\n    body_contains: a":          ":7: Invalid check: body_contains needs an http check",
		service + "    dns: shop.test\n    dns_type: ANY":        `:7: dns_type: got "ANY"`,

		"check:\n  name: c\n  ttl: 1m\n  max_response_time: 1s":                    ":4: Invalid check: max_response_time needs an http, tcp, grpc or dns check",
		"check:\n  name: c\n  interval: 1m\n  dns: a.test\n  dns_values: [b.test]": `:5: dns_values: got "b.test"`,

		http + "    alerts: []\n    conditions: ['[STATUS] == 200']": `:8: "conditions" is a key of Gatus`,
		"storage: {type: memory}\nendpoints:\n- name: shop":          `:2: "endpoints" is a key of Gatus, whose files rollcall does not read: rewrite it as docs/guides/urls.md#move-from-gatus shows`,
	} {
		if _, _, err := CheckServices(configWithFile(t, "a.yaml", content)); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s\ngot %v, want %q", content, err, want)
		}
	}
}

func TestASecretNeedsTheFlag(t *testing.T) {
	cfg := configWithFile(t, "a.yaml", "service:\n  name: a\n  meta: {conditions: x}\n  check: {http: 'http://a.test', interval: 1m, bearer_token_file: 0443}")
	if _, _, err := CheckServices(cfg); err != nil {
		t.Fatal(err)
	}

	cfg.SecretsDir = ""
	const want = "a.yaml:4: bearer_token_file: start the agent with --secrets-dir"
	if _, _, err := CheckServices(cfg); err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got %v, want %q", err, want)
	}
}

func TestADNSCheckAsksARealServer(t *testing.T) {
	t.Parallel()
	cfg := configOf(t, rollcalltest.New(t), "m1")
	cfg.DNS.Addr, cfg.DNS.Zone = "127.0.0.1:0", "consul"
	a := start(t, cfg)

	check := `{"DNS":"db.service.consul","DNSServer":"` + a.dns.Addr() + `","DNSValues":["10.0.0.7"],"Interval":"1s"}`
	a.want(`PUT /v1/agent/service/register {"Name":"zone","Port":53,"Check":`+check+`}`, 200, "")
	a.await("GET /v1/health/state/critical", 200, "NXDOMAIN")

	a.want(`PUT /v1/agent/service/register {"Name":"db","Address":"10.0.0.8"}`, 200, "")
	a.await("GET /v1/agent/checks", 200, "dns_values 10.0.0.7 failed: the records are 10.0.0.8")

	a.want(`PUT /v1/agent/service/register {"Name":"db","Address":"10.0.0.7"}`, 200, "")
	a.await("GET /v1/health/service/zone?passing", 200, `"Type":"dns"`)
}
