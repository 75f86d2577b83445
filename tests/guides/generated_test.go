//go:build deploy && linux

package guides_test

import (
	"fmt"
	"regexp"
	"testing"
)

// generated pins the generators, and has a program for each of their clients.
var generated = root + "/tests/guides/testdata/generated"

// generatorCommand returns the command of docs/reference/http.md that runs a generator.
func (s *site) generatorCommand(name string) string {
	match := regexp.MustCompile("`(" + name + " [^`]+)`").FindStringSubmatch(s.run("cat " + root + "/docs/reference/http.md"))
	if match == nil {
		s.Fatalf("http.md does not say how to run %s", name)
	}
	return match[1]
}

func TestGeneratedGoClient(t *testing.T) {
	t.Parallel()
	s := newSite(t, false)
	s.run(fmt.Sprintf(`cp %s/docs/openapi.yaml %s/go.* .; go tool %s`, root, generated, s.generatorCommand("oapi-codegen")))
	// With an overlay the package's path is the same in every run, so the build cache keeps it.
	// Optimizing its 70,000 lines would take most of the test's time.
	s.write("overlay.json", fmt.Sprintf(`{"Replace": {%q: %q}}`, generated+"/api/api.go", s.dir+"/api.go"))
	s.run(`go run -C ` + generated + ` -overlay "$PWD/overlay.json" -gcflags 'generated/api=-N -l -dwarf=false' .`)
}

func TestGeneratedTypeScriptClient(t *testing.T) {
	t.Parallel()
	s := newSite(t, false)
	s.run(fmt.Sprintf(`cp %[1]s/docs/openapi.yaml %[2]s/main.ts %[2]s/package.json .; ln -s %[2]s/node_modules .
		PATH=node_modules/.bin:$PATH; %[3]s
		tsc --strict --target es2022 --module nodenext --skipDefaultLibCheck main.ts; node main.js`, root, generated, s.generatorCommand("openapi-typescript")))
}
