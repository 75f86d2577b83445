//go:build deploy && linux

package closed_test

// This file has everything that the test adds to a way: the files and names that its text assumes.

import (
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/rollcall/rollcall/internal/secret"
)

const requiredChartValues = "image.repository=registry.example/rollcall,image.tag=1,existingSecret=own"

var (
	// composeVariables are those without which a Compose file does not load.
	composeVariables = []string{"ROLLCALL_ALLOWED_HOSTS=rollcall.example"}

	// podVariables stand in for the values that Kubernetes takes from a pod's fields or from a Secret.
	podVariables = map[string]string{"ROLLCALL_NODE_ID": "rollcall-0", "ROLLCALL_ADVERTISE": "pod.example"}

	// receiverFile matches the file with a receiver's URL or key.
	receiverFile = regexp.MustCompile(`@([\w./-]+\.(url|key))`)

	// tokenFile matches the file that a check takes from --secrets-dir.
	tokenFile = regexp.MustCompile(`bearer_token_file: ([\w-]+)`)
)

// supply fills the machine's root directory for a way, and returns the variables of its process.
func (m *machine) supply(w way) map[string]string {
	for file, content := range w.files {
		m.create(file, content)
	}

	// A command that does not show its configuration file gets that of the packages.
	if file := readSettings(w, nil)["config"]; file != "" {
		m.create(file, readFile(m.t, packageDir+"rollcall.yaml"))
	}
	w.env = merged(assumedVariables(w, readSettings(w, m.readConfig(w))), w.env)
	m.settings = readSettings(w, m.readConfig(w))

	for setting, content := range map[string]string{
		"secret-file":       secret.New(),
		"token-file":        "rc_unknown",
		"consul-token-file": "a-token-that-the-visitor-lacks",
		"services":          "services: [{name: web, port: 8000}]",
	} {
		if file := m.settings[setting]; file != "" {
			m.create(file, content)
		}
	}

	for _, file := range receiverFile.FindAllStringSubmatch(fmt.Sprint(m.settings), -1) {
		m.create(file[1], receiverSecret(file[1]))
	}
	for _, file := range tokenFile.FindAllStringSubmatch(w.text, -1) {
		m.create(path.Join(m.settings["secrets-dir"], file[1]), "a-token")
	}
	if file := m.settings["audit-log"]; file != "" {
		m.create(file, "")
	}

	m.create("/etc/hosts", fmt.Sprintf("127.0.0.1 localhost\n%s machine %s\n", m.Addr, m.settings["advertise"]))
	check(m.t, os.Mkdir(filepath.Join(m.root, "tmp"), 0o700))

	if strings.Contains(strings.Join(w.args, " "), "--docker") {
		m.serveEmptyEngine()
	}
	return w.env
}

// assumedVariables completes a text that shows only some settings of a node.
func assumedVariables(w way, given settings) map[string]string {
	env := map[string]string{"HOME": "/root"}
	if w.args[0] == "server" && given["data-dir"] == "" {
		env["ROLLCALL_DATA_DIR"] = "/data"
	}

	limitsTokens := given["token-rate"] != "" || given["token-renewal-rate"] != ""
	if limitsTokens && given["secret-file"] == "" {
		env["ROLLCALL_SECRET_FILE"] = "cluster.secret"
	}
	return env
}

// serveEmptyEngine stands in for a Docker engine without containers.
func (m *machine) serveEmptyEngine() {
	// The path of the root directory is too long for a socket's address, but not for its file.
	short := filepath.Join(labDir, m.host.Name+".sock")
	socket, err := net.Listen("unix", short)
	check(m.t, err)
	check(m.t, os.MkdirAll(filepath.Join(m.root, "var/run"), 0o700))
	check(m.t, os.Link(short, filepath.Join(m.root, "var/run/docker.sock")))

	engine := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Api-Version", "1.44")
		if path.Base(r.URL.Path) == "json" {
			fmt.Fprint(w, "[]")
		}
	}))
	engine.Listener.Close()
	engine.Listener = socket
	engine.Start()
	m.t.Cleanup(engine.Close)
}

func receiverSecret(file string) string {
	switch {
	case path.Ext(file) == ".key":
		return strings.Repeat("0", 32)
	case strings.Contains(file, "smtp"):
		return "smtp://localhost:25"
	default:
		return "https://localhost/hook"
	}
}

// create writes a file below the machine's root, unless it exists.
func (m *machine) create(file, content string) {
	file = filepath.Join(m.root, file)
	if _, err := os.Stat(file); err == nil {
		return
	}

	check(m.t, os.MkdirAll(filepath.Dir(file), 0o700))
	check(m.t, os.WriteFile(file, []byte(content), 0o600))
}

// readConfig returns the keys of a way's configuration file, or nil if it has none.
func (m *machine) readConfig(w way) (config map[string]any) {
	file := readSettings(w, nil)["config"]
	if file == "" {
		return nil
	}

	text, err := os.ReadFile(filepath.Join(m.root, file))
	check(m.t, err)
	decodeYAML(m.t, w.source, string(text), &config)
	return config
}
