package servicefile

import (
	"encoding/json"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

var examples = []struct{ name, file, want string }{
	{"empty", "# nothing yet\n", ""},
	{"empty list", "services:\n---\n", ""},
	{"list", "services:\n- name: db\n  port: 5432\n- name: web", `f:2 {"name":"db","port":5432} f:4 {"name":"web"}`},
	{"Consul's JSON", "{\n\t\"service\": {\"name\": \"db\", \"port\": 1}\n}", `f:2 {"name":"db","port":1}`},
	{"documents", "service: {name: a}\n---\nservice: {name: b}", `f:1 {"name":"a"} f:3 {"name":"b"}`},
	{
		"text stays text", "service: {name: 007, tags: [1.10, no, 2026-01-01], meta: {port: 80, 1: true}}",
		`f:1 {"meta":{"1":"true","port":"80"},"name":"007","tags":["1.10","no","2026-01-01"]}`,
	},
	{
		"numbers and switches", "service: {port: '0443', check: {interval: 10, tls_skip_verify: yes, header: {X-A: 1, X-B: [b]}}}",
		`f:1 {"check":{"header":{"X-A":["1"],"X-B":["b"]},"interval":"10","tls_skip_verify":true},"port":443}`,
	},
	{"check as a list", "service: {checks: null, check: [{ttl: 1s}]}", `f:1 {"checks":[{"ttl":"1s"}]}`},
	{"anchors", "x-base: &base {port: 80}\nservices:\n- {<<: *base, name: a}", `f:3 {"name":"a","port":80}`},
	{
		"check beside a merged list", "services:\n- &a {check: [{ttl: 1s}]}\n- {<<: *a, check: {ttl: 2s}}",
		`f:2 {"checks":[{"ttl":"1s"}]} f:3 {"check":{"ttl":"2s"},"checks":[{"ttl":"1s"}]}`,
	},
	{
		"checks instead of a merged list", "services:\n- &a {check: [{ttl: 1s}]}\n- {<<: *a, checks: [{ttl: 2s}]}",
		`f:2 {"checks":[{"ttl":"1s"}]} f:3 {"checks":[{"ttl":"2s"}]}`,
	},
	{"list beside merged checks", "x-a: &a {checks: [{ttl: 1s}]}\nservice: {<<: *a, check: [{ttl: 2s}]}", `f:2 {"checks":[{"ttl":"1s"},{"ttl":"2s"}]}`},
	{"check instead of a shared list", "x-a: &a {check: [{ttl: 1s}]}\nservice: {<<: *a, check: {ttl: 2s}}", `f:2 {"check":{"ttl":"2s"}}`},
	{"merge in a list of blocks", "x-a: &a {k: a}\nservice: {meta: [{<<: *a}, {k: b}]}", `f:2 {"meta":{"k":"b"}}`},
	{"Consul's settings", "datacenter: &dc a\nservice: {name: *dc}\nbind_addr: {{ GetPrivateIP }}", `f:2 {"name":"a"}`},
	{"anchored number", "x-port: &p 80\nservice: {port: *p, tags: [*p]}", `f:2 {"port":80,"tags":["80"]}`},
	{"unset variable", "service:\n  check:\n    ttl:", "f:2: the keys of the check have no values: want http or tcp with an interval, or a ttl"},
	{"mistyped key", "\nservces: []", `f:2: unknown key "servces": want services or checks`},
	{"bare list", "- name: db", "f:1: want the key services, with a list of services below it"},
	{"bare name", "services:\n- db", "f:2: want a service with keys such as name and port"},
	{"repeated key", "service:\n  port: 1\n  port: 2", `f:2: key "port" appears twice: remove one`},
	{"syntax", "services: [", "f:1: did not find expected node content"},
}

func TestParse(t *testing.T) {
	for _, e := range examples {
		var c Contents
		err := c.addFile("f", []byte(e.file))
		var got []string
		for _, s := range c.Services {
			got = append(got, s.Place, string(s.Body))
		}
		if err != nil {
			got = []string{err.Error()}
		}
		if got := strings.Join(got, " "); got != e.want {
			t.Errorf("%s:\n got %s\nwant %s", e.name, got, e.want)
		}
	}
}

func TestAliasesCannotMultiplyAFile(t *testing.T) {
	file := "x-big: &big {notes: " + strings.Repeat("a", 100_000) + "}\nservices: [" + strings.Repeat("*big,", 100) + "]"
	if err := new(Contents).addFile("f", []byte(file)); err == nil || !strings.Contains(err.Error(), "too large") {
		t.Errorf("got %v", err)
	}
}

func TestReadTakesTheServiceFilesOfADirectory(t *testing.T) {
	dir := t.TempDir()
	for name, content := range map[string]string{
		"a.yaml": "\ufeffservice:\r\n  name: a\r\n", "b.JSON": `{"services":[{"name":"b"}]}`,
		".#a.yaml": "[", "a.yaml~": "[", "a.yaml.dpkg-old": "[",
	} {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	c, err := Read(dir)
	services := c.Services
	if err != nil || len(services) != 2 || string(services[0].Body) != `{"name":"a"}` {
		t.Errorf("got %+v, %v", services, err)
	}
	for _, name := range []string{"missing", "a.yaml~"} {
		if _, err := Read(filepath.Join(dir, name)); err == nil || !strings.Contains(err.Error(), name) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

func FuzzParse(f *testing.F) {
	for _, e := range examples {
		f.Add([]byte(e.file))
	}
	for _, form := range readForms(f) {
		f.Add(form.Data)
	}
	f.Fuzz(func(t *testing.T, content []byte) {
		var c Contents
		_, _ = c.addFile("f", content), c.addFile("f.hcl", content)
		for _, s := range c.Services {
			if !json.Valid(s.Body) {
				t.Errorf("not JSON: %s", s.Body)
			}
		}
	})
}
