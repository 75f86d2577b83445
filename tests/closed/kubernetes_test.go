//go:build deploy && linux

package closed_test

import (
	"os/exec"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"

	"github.com/rollcall/rollcall/internal/tools/testenv"
)

const (
	chart = "deploy/helm/rollcall"
	// settingsAnnotation holds the chart's configuration file, which a volume mounts at ROLLCALL_CONFIG.
	settingsAnnotation = "rollcall/settings"
)

var (
	heredoc = regexp.MustCompile(`(?ms)values\.yaml <<'?EOF'?\n(.*?)^EOF`)
	// podReference matches a reference to an earlier variable of a container.
	podReference = regexp.MustCompile(`\$\(\w+\)`)
)

func waysOfKubernetes(t *testing.T) []way {
	ways := waysOfChart(t, chart, "")
	for _, file := range findFiles(t, `^deploy/kubernetes/.*\.ya?ml$`) {
		text := readFile(t, file)
		ways = append(ways, waysOfManifests(t, file, text, text)...)
	}
	return ways
}

// waysOfHelmCommand renders the chart with the values that a command sets, or that its script writes.
func waysOfHelmCommand(t *testing.T, source string, words []string, script string) []way {
	var values string
	if m := heredoc.FindStringSubmatch(script); m != nil {
		values = m[1]
	}

	var flags []string
	for i, word := range words {
		switch {
		case !strings.HasPrefix(word, "--set"):
		case strings.Contains(word, "="):
			flags = append(flags, word)
		case i+1 < len(words):
			flags = append(flags, word, words[i+1])
		}
	}

	if values == "" && len(flags) == 0 {
		return nil // the defaults, which waysOfKubernetes has
	}
	return waysOfChart(t, source, values, flags...)
}

func waysOfChart(t *testing.T, source, values string, flags ...string) []way {
	testenv.NeedPrograms(t, "helm")
	cmd := exec.Command("helm", slices.Concat([]string{"template", "rollcall", chart, "--values", "-", "--set", requiredChartValues}, flags)...)
	cmd.Stdin = strings.NewReader(values)

	ways := waysOfManifests(t, source, output(t, cmd), values+strings.Join(flags, " "))
	if len(ways) == 0 {
		t.Errorf("%s: got no node from the chart, want one", source)
	}
	return ways
}

type pod struct {
	Metadata struct{ Annotations map[string]string }
	Spec     struct {
		Containers     []podContainer
		InitContainers []podContainer `yaml:"initContainers"`
	}
}

type podContainer struct {
	Image   string
	Command []string
	Args    []string
	Env     []struct {
		Name      string
		Value     string
		ValueFrom any `yaml:"valueFrom"`
	}
}

// waysOfManifests returns the starts in the pods of any workload. text is what the user wrote.
func waysOfManifests(t *testing.T, source, manifests, text string) (ways []way) {
	for document := range strings.SplitSeq(manifests, "\n---") {
		var root yaml.Node
		decodeYAML(t, source, document, &root)

		for _, p := range findPods(&root) {
			for _, c := range slices.Concat(p.Spec.InitContainers, p.Spec.Containers) {
				ways = append(ways, p.ways(t, c, source, text)...)
			}
		}
	}
	return ways
}

func findPods(node *yaml.Node) (pods []pod) {
	var p pod
	if node.Decode(&p) == nil && len(p.Spec.Containers) > 0 {
		return []pod{p}
	}

	for _, child := range node.Content {
		pods = append(pods, findPods(child)...)
	}
	return pods
}

func (p pod) ways(t *testing.T, c podContainer, source, text string) []way {
	env := make(map[string]string)
	var unknown []string
	for _, variable := range c.Env {
		env[variable.Name] = podReference.ReplaceAllStringFunc(variable.Value, func(reference string) string {
			return env[strings.Trim(reference, "$()")]
		})
		if variable.ValueFrom == nil {
			continue
		}

		value, known := podVariables[variable.Name]
		env[variable.Name] = value
		if !known {
			unknown = append(unknown, variable.Name)
		}
	}

	ways := container{image: c.Image, entrypoint: c.Command, args: c.Args, env: env}.ways(t, source, text)
	if len(ways) > 0 && len(unknown) > 0 {
		t.Errorf("%s: the test has no value for %v: add one to podVariables", source, unknown)
	}

	if settings, found := p.Metadata.Annotations[settingsAnnotation]; found {
		for i := range ways {
			ways[i].files = map[string]string{env["ROLLCALL_CONFIG"]: settings}
		}
	}
	return ways
}
