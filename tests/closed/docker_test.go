//go:build deploy && linux

package closed_test

import (
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"os/exec"
	"path"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/localcluster"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

var (
	instruction = regexp.MustCompile(`(?m)^(ENV|ENTRYPOINT|CMD) (.*)`)
	imageName   = regexp.MustCompile(`^([\w.:-]+/)*rollcall(:[\w.-]+)?$`)

	// dockerSwitches are the flags of docker run that take no value.
	dockerSwitches = []string{"-d", "--detach", "--rm", "-i", "-t", "-it", "-P", "--init", "--read-only"}
)

// A container is what Docker, Compose or Kubernetes sets on top of an image.
type container struct {
	image      string
	entrypoint []string
	args       []string
	env        map[string]string
}

// readImage returns the defaults of the Dockerfile.
func readImage(t *testing.T) container {
	var image container
	dockerfile := strings.ReplaceAll(readFile(t, "Dockerfile"), "\\\n", "")

	for _, m := range instruction.FindAllStringSubmatch(dockerfile, -1) {
		switch m[1] {
		case "ENV":
			image.env = merged(image.env, assignments(strings.Fields(unquote(m[2]))))
		case "ENTRYPOINT":
			check(t, json.Unmarshal([]byte(m[2]), &image.entrypoint))
		case "CMD":
			check(t, json.Unmarshal([]byte(m[2]), &image.args))
		}
	}
	return image
}

// ways returns the starts in a container's command, which may also be a script for a shell.
func (c container) ways(t *testing.T, source, text string) []way {
	if imageName.MatchString(c.image) {
		image := readImage(t)
		c.env = merged(image.env, c.env)
		if len(c.entrypoint) == 0 && len(c.args) == 0 {
			c.args = image.args
		}
		if len(c.entrypoint) == 0 {
			c.entrypoint = image.entrypoint
		}
	}

	ways := script{text: strings.Join(slices.Concat(c.entrypoint, c.args), " ")}.ways(t)
	for i := range ways {
		ways[i].source = source
		ways[i].text = text
		ways[i].env = merged(c.env, ways[i].env)
	}
	return ways
}

// waysOfDockerfile starts the bare image. Its user writes nothing, so nothing can say insecure.
func waysOfDockerfile(t *testing.T) []way {
	return container{image: "rollcall"}.ways(t, "Dockerfile", "")
}

func waysOfDockerRun(t *testing.T, source string, words []string) []way {
	rest := words[slices.Index(words, "run")+1:]
	var options, published, unsupported []string
	for len(rest) > 0 && strings.HasPrefix(rest[0], "-") {
		flag, value, joined := strings.Cut(rest[0], "=")
		rest = rest[1:]
		if !joined && !slices.Contains(dockerSwitches, flag) && len(rest) > 0 {
			value = rest[0]
			rest = rest[1:]
		}

		switch flag {
		case "--env-file", "--entrypoint", "--network", "--net", "-P":
			unsupported = append(unsupported, flag)
		case "-p", "--publish":
			published = append(published, value)
		}
		options = append(options, value)
	}
	if len(rest) == 0 {
		return nil // a mention of the command
	}

	c := container{image: rest[0], args: rest[1:], env: assignments(options)}
	ways := c.ways(t, source, strings.Join(words, " "))
	for _, w := range ways {
		if len(unsupported) > 0 {
			t.Errorf("%s: the test cannot set up docker run with %v: add that to waysOfDockerRun", source, unsupported)
		}
		checkPublishedPorts(t, w, published)
	}
	return ways
}

// checkPublishedPorts checks that an open container is published only on loopback. ports have the form of docker run -p.
func checkPublishedPorts(t *testing.T, w way, ports []string) {
	if !readSettings(w, nil).areOpen() {
		return
	}

	for _, port := range ports {
		if !strings.HasPrefix(port, "127.") {
			t.Errorf("%s is insecure: got the published port %q, want one on 127.0.0.1", w.source, port)
		}
	}
}

type composeService struct {
	Image       string
	Entrypoint  []string
	Command     []string
	Environment map[string]string
	NetworkMode string `json:"network_mode"`
	Ports       []struct {
		HostIP    string `json:"host_ip"`
		Published string
	}
}

// waysOfComposeFiles loads each compose.yaml alone, with each compose.NAME.yaml beside it, and with all of them.
func waysOfComposeFiles(t *testing.T) (ways []way) {
	for _, base := range findFiles(t, `(^|/)(docker-)?compose\.ya?ml$`) {
		dir, _ := path.Split(base)
		overlays := findFiles(t, "^"+regexp.QuoteMeta(dir)+`compose\.[^/]+\.ya?ml$`)

		ways = append(ways, waysOfCompose(t, base, base)...)
		for _, overlay := range overlays {
			ways = append(ways, waysOfCompose(t, overlay, base, overlay)...)
		}
		if len(overlays) > 1 {
			ways = append(ways, waysOfCompose(t, base+" with all overlays", append([]string{base}, overlays...)...)...)
		}
	}
	return ways
}

// waysOfComposeText loads a block of a page. Without an image, it overrides the README's cluster.
func waysOfComposeText(t *testing.T, source, text string) []way {
	file := filepath.Join(t.TempDir(), "compose.yaml")
	check(t, os.WriteFile(file, []byte(text), 0o600))

	if strings.Contains(text, "image:") {
		return waysOfCompose(t, source, file)
	}
	return waysOfCompose(t, source, "compose.yaml", file)
}

// waysOfCompose has Compose merge the files, which needs no Docker engine.
func waysOfCompose(t *testing.T, source string, files ...string) (ways []way) {
	testenv.NeedPrograms(t, "docker-compose")
	args := []string{"--env-file", os.DevNull}
	for _, file := range files {
		args = append(args, "--file", file)
	}

	cmd := localcluster.Command("docker-compose", append(args, "config", "--format", "json")...)
	cmd.Env = append(cmd.Env, composeVariables...)
	var project struct{ Services map[string]composeService }
	if err := json.Unmarshal([]byte(output(t, cmd)), &project); err != nil {
		t.Fatalf("%s: got %v, want the JSON of Compose v2, which .ci/run install provides", cmd, err)
	}

	for _, name := range slices.Sorted(maps.Keys(project.Services)) {
		s := project.Services[name]
		c := container{image: s.Image, entrypoint: s.Entrypoint, args: s.Command, env: s.Environment}

		for _, w := range c.ways(t, source+" "+name, fmt.Sprint(s.Command, s.Environment)) {
			checkPublishedPorts(t, w, s.publishedPorts())
			ways = append(ways, w)
		}
	}
	return ways
}

func (s composeService) publishedPorts() (ports []string) {
	if s.NetworkMode == "host" {
		return []string{"network_mode: host"}
	}

	for _, port := range s.Ports {
		ports = append(ports, port.HostIP+":"+port.Published)
	}
	return ports
}

// output runs a command in the checkout, and returns its standard output.
func output(t *testing.T, cmd *exec.Cmd) string {
	t.Helper()
	var stderr strings.Builder
	cmd.Dir = checkout
	cmd.Stderr = &stderr

	stdout, err := cmd.Output()
	if err != nil {
		t.Fatalf("%s: %v: %s", cmd, err, &stderr)
	}
	return string(stdout)
}
