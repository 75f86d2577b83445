package main

import (
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/secret"
)

// asPowerShellSaves returns ASCII text as UTF-16 with a byte order mark and CRLF.
func asPowerShellSaves(text string) string {
	return "\xff\xfe" + strings.Join(strings.Split(strings.ReplaceAll(text, "\n", "\r\n"), ""), "\x00") + "\x00"
}

func checkFile(t *testing.T, wantCode int, text string) (out, errOut string) {
	t.Helper()
	return runCLI(t, wantCode, "server", "--check-config", "--node-id", "n1", "--data-dir", t.TempDir(), "--config", writeFile(t, text))
}

func TestSettingsAsPeopleWriteThem(t *testing.T) {
	for text, want := range map[string]string{
		"mail-bytes: 8GiB":                       "8589934592",
		"mail-bytes: 2Gi":                        "2147483648",
		"mail-bytes: 1.5 GB":                     "1500000000",
		"max-message: 32kib":                     "32768",
		"max-message: 0x1b":                      "27",
		"tenant-share: 0%":                       "0",
		"event-age: 7d":                          "168h0m0s",
		"event-age: 1w1.5d30m":                   "204h30m0s",
		"protection: threshold=0.5,max_hold=1d":  "threshold=0.5,max_hold=24h0m0s",
		"join: n1 n2 n3":                         "[n1,n2,n3]",
		"join: |\n  n1\n  n2:7712\n":             "[n1,n2:7712]",
		"join: ['[::1]', '[::1]:7712', a_b.c.]":  "[[::1],[::1]:7712,a_b.c.]",
		"allowed-hosts: https://a.example/, b:8": "[https://a.example/,b:8]",
	} {
		key, _, _ := strings.Cut(text, ":")
		for _, saved := range []string{text, asPowerShellSaves(text)} {
			out, _ := checkFile(t, 0, saved)
			if got := regexp.MustCompile(`(?m)^` + key + ` +(\S+)`).FindStringSubmatch(out)[1]; got != want {
				t.Errorf("%q gave %s, want %s", saved, got, want)
			}
		}
	}
}

func TestCheckConfigRefusesWhatCannotWork(t *testing.T) {
	for text, want := range map[string]string{
		"join: http://n1:7700":         "gossip port",
		"join: n1;n2":                  "want a host name",
		"join: n1:77020":               "want a port",
		"join: $PEERS":                 "expands no variables",
		"advertise: ${POD_IP}":         "expands no variables",
		"http-addr: $(POD_IP):7700":    "expands no variables",
		`allowed-hosts: "*.svc"`:       "wildcards",
		"allowed-hosts: https://*.svc": "wildcards",
		"allowed-hosts: 10.0.0.0/8":    "want a host name",
		"mail-bytes: 1,5GB":            "want a size",
		"max-message: 65.536":          "want a size",
		"mail-bytes: 15EiB":            "too large",
		"event-age: 7":                 "want a duration",
		"event-max: 100,000":           "want a whole number",
		"raft-multiplier: 1,5":         "want a number",
		"protection: threshold=30%":    "want a number",
		"debug-addr: :6060":            "loopback",
		"audit-log: no/such.log":       "create the directory no",
		"edge: maybe":                  "want true or false",
		"default-ttl: 25h":             "max-ttl",
		"edge: true # Z\xfcrich":       "save the file as UTF-8",
	} {
		if _, errOut := checkFile(t, exitUsage, text); !strings.Contains(errOut, want) {
			t.Errorf("%q: want %q, got %s", text, want, errOut)
		}
	}
}

func TestCheckConfigWarnsOfLikelyMistakes(t *testing.T) {
	for text, want := range map[string]string{"join: n2:7700": "gossip port", `secret-file: ""`: "set but empty"} {
		if _, errOut := checkFile(t, 0, text); !strings.Contains(errOut, want) {
			t.Errorf("%q: want %q, got %s", text, want, errOut)
		}
	}
}

func TestIgnoredVariablesGetAWarning(t *testing.T) {
	for _, entry := range os.Environ() {
		if name, _, _ := strings.Cut(entry, "="); strings.HasPrefix(name, variablePrefix) {
			t.Setenv(name, "")
		}
	}
	for entry, want := range map[string]struct{ node, client string }{
		"SECRET=hidden":                    {"ROLLCALL_SECRET_FILE", "ROLLCALL_SECRET_FILE"},
		"SECRETFILE=hidden":                {"mean ROLLCALL_SECRET_FILE?", "mean ROLLCALL_SECRET_FILE?"},
		"TOKNE=hidden":                     {"mean ROLLCALL_TOKEN?", "mean ROLLCALL_TOKEN?"},
		"NAMESPACE=hidden":                 {"mean ROLLCALL_NS?", "mean ROLLCALL_NS?"},
		"HTTP_PORT=7700":                   {node: "is ignored"},
		"BIN=hidden":                       {node: "is ignored"},
		"TOKEN=hidden":                     {},
		"MAX_VOTERS=3":                     {},
		"SERVICE_HOST=10.0.0.1":            {},
		"SERVICE_PORT_HTTP=7700":           {},
		"PORT=tcp://10.0.0.1:7700":         {},
		"PEERS_PORT_7702_UDP_ADDR=1.2.3.4": {},
	} {
		t.Run(entry, func(t *testing.T) {
			name, value, _ := strings.Cut(entry, "=")
			t.Setenv(variablePrefix+name, value)
			_, node := checkFile(t, 0, "log-level: error")
			_, client := runCLI(t, 0, "version")
			for _, pair := range [][2]string{{node, want.node}, {client, want.client}} {
				if got, want := pair[0], pair[1]; !strings.Contains(got, want) || want == "" && got != "" || strings.Contains(got, "hidden") {
					t.Errorf("want %q, got %q", want, got)
				}
			}
		})
	}
}

func TestCredentialFilesMayBeUTF16(t *testing.T) {
	secretFile := writeFile(t, asPowerShellSaves(secret.New()))
	token, _ := runCLI(t, 0, "secret", "show", "admin-token", "--secret-file", secretFile)
	ca, _ := runCLI(t, 0, "secret", "show", "ca", "--secret-file", secretFile)
	config := clientsdk.Config{TokenFile: writeFile(t, asPowerShellSaves(token)), CACert: writeFile(t, asPowerShellSaves(ca))}
	if credentials, err := config.Credentials(); err != nil || credentials.Token() != strings.TrimSpace(token) {
		t.Errorf("the token or the CA was misread: %v", err)
	}
}

func TestSendWarnsOfBrokenJSON(t *testing.T) {
	for text, want := range map[string]struct{ body, warning string }{
		`{"invoice":12,}`:                   {`"{\"invoice\":12,}"`, "line 1"},
		"[1,\n2,]\n":                        {`"[1,\n2,]"`, "line 2"},
		`'{a:1}'`:                           {`"'{a:1}'"`, "sent as a string"},
		"// note\n{}":                       {`"// note\n{}"`, "line 1"},
		"```json\n{}\n```":                  {`"`, "line 1"},
		"[error] disk full":                 {body: `"[error] disk full"`},
		asPowerShellSaves(`{"invoice":12}`): {body: `{"invoice":12}`},
	} {
		node := startFake(t, map[string]string{"POST /v1/mailboxes/web-1/messages": `{}`})
		_, errOut := runCLI(t, 0, "send", "web-1", "--file", writeFile(t, text))
		if sent := node.requestLines()[0]; !strings.Contains(sent, `"body":`+want.body) {
			t.Errorf("%q: sent %s", text, sent)
		}
		if !strings.Contains(errOut, want.warning) || want.warning == "" && strings.Contains(errOut, "JSON") {
			t.Errorf("%q: warned %q", text, errOut)
		}
	}
}

func FuzzUnits(f *testing.F) {
	for _, seed := range []string{"1h30m", "-7d", "1..2w", "4GiB", "9999999999d"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		expandSize(text)
		got, err := parseDuration(text)
		if want, invalid := time.ParseDuration(text); invalid == nil && (err != nil || got != want) {
			t.Errorf("%q gave %v, %v; Go reads it as %v", text, got, err, want)
		}
	})
}
