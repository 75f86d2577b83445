//go:build deploy && linux

package closed_test

import (
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"go.yaml.in/yaml/v3"
)

const checkout = "../.."

// A way is one documented start of a node or an agent.
type way struct {
	source string            // the file, and the line or the part
	text   string            // what the user writes or copies; not what an image or a chart adds
	args   []string          // without the program's name
	env    map[string]string // may be nil
	files  map[string]string // the files that the source itself gives, by path; may be nil
}

func (w way) String() string {
	var words []string
	for _, name := range slices.Sorted(maps.Keys(w.env)) {
		words = append(words, name+"="+w.env[name])
	}
	return strings.Join(slices.Concat(words, []string{"rollcall"}, w.args), " ")
}

func (w way) isAgent() bool { return w.args[0] == "agent" }

var (
	comment       = regexp.MustCompile(`(?m)(^|\s)#.*`)
	insecureWords = regexp.MustCompile(`(?i)insecure|secret.mode\W+(permit|prefer)`)
)

func (w way) saysInsecure() bool {
	return insecureWords.MatchString(comment.ReplaceAllString(w.text, ""))
}

// findWays returns the ways of all sources. A way that several places give is returned once.
func findWays(t *testing.T) []way {
	finders := []struct {
		name string
		find func(*testing.T) []way
	}{
		{"the manual", waysOfManual},
		{"--help", waysOfHelp},
		{"the Dockerfile", waysOfDockerfile},
		{"the Compose files", waysOfComposeFiles},
		{"Kubernetes", waysOfKubernetes},
		{"the packages", waysOfPackages},
	}

	var ways []way
	seen := make(map[string]bool)
	for _, finder := range finders {
		found := finder.find(t)
		if len(found) == 0 {
			t.Errorf("got no way from %s, want at least one", finder.name)
		}

		for _, w := range found {
			key := fmt.Sprint(w, w.files, w.saysInsecure())
			if !seen[key] {
				ways = append(ways, w)
			}
			seen[key] = true
		}
	}
	return ways
}

// findFiles returns the files of the checkout whose paths match a regular expression.
func findFiles(t *testing.T, pattern string) (files []string) {
	wanted := regexp.MustCompile(pattern)
	err := fs.WalkDir(os.DirFS(checkout), ".", func(file string, entry fs.DirEntry, err error) error {
		if err != nil {
			return err
		}

		name := path.Base(file)
		hidden := name != "." && strings.HasPrefix(name, ".")
		if entry.IsDir() && (hidden || slices.Contains([]string{"node_modules", "dist", "testdata"}, name)) {
			return fs.SkipDir
		}

		if !entry.IsDir() && wanted.MatchString(file) {
			files = append(files, file)
		}
		return nil
	})
	check(t, err)
	return files
}

func readFile(t *testing.T, file string) string {
	t.Helper()
	text, err := os.ReadFile(path.Join(checkout, file))
	check(t, err)
	return string(text)
}

func decodeYAML(t *testing.T, source, text string, into any) {
	t.Helper()
	if err := yaml.Unmarshal([]byte(text), into); err != nil {
		t.Fatalf("%s: %v", source, err)
	}
}

// merged returns the union of maps. A later one overrides an earlier one.
func merged(all ...map[string]string) map[string]string {
	union := make(map[string]string)
	for _, m := range all {
		maps.Copy(union, m)
	}
	return union
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
