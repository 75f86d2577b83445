//go:build deploy && linux

package closed_test

import (
	"fmt"
	"path"
	"regexp"
	"strings"
	"testing"
)

const packageDir = "deploy/package/"

var (
	// unitFile matches the configuration file or the file of variables that a unit names.
	unitFile         = regexp.MustCompile(`(?:EnvironmentFile=-?|--config )(/\S+)`)
	variableLine     = regexp.MustCompile(`(?m)^(\w+)=(.*)`)
	commentedSetting = regexp.MustCompile(`(?m)^#([\w-]+[:=])`)
)

// waysOfPackages starts each unit with its file as installed, and with each section of the file uncommented.
func waysOfPackages(t *testing.T) (ways []way) {
	for _, unit := range findFiles(t, `^deploy/.*\.service$`) {
		installedAt := unitFile.FindStringSubmatch(readFile(t, unit))
		if installedAt == nil {
			t.Fatalf("%s: got no file of settings, want one", unit)
		}
		file := packageDir + path.Base(installedAt[1])
		installed := readFile(t, file)

		// The user of the installed file has written nothing, so nothing can say insecure.
		ways = append(ways, wayOfUnit(t, unit, installedAt[1], installed))

		for i, section := range strings.Split(installed, "\n## ") {
			uncommented := commentedSetting.ReplaceAllString(section, "$1")
			if uncommented == section {
				continue
			}

			w := wayOfUnit(t, unit, installedAt[1], strings.Replace(installed, section, uncommented, 1))
			w.source = fmt.Sprint(file, " section ", i)
			w.text = uncommented
			ways = append(ways, w)
		}
	}
	return ways
}

// wayOfUnit returns the start of a unit whose file has the given content.
func wayOfUnit(t *testing.T, unit, file, content string) way {
	text := readFile(t, unit)
	env := make(map[string]string)
	for _, m := range variableLine.FindAllStringSubmatch(content, -1) {
		env[m[1]] = m[2]
		text = strings.ReplaceAll(text, "$"+m[1], m[2])
	}

	ways := script{text: text}.ways(t)
	if len(ways) != 1 {
		t.Fatalf("%s: got %d starts, want 1", unit, len(ways))
	}
	return way{source: unit, args: ways[0].args, env: merged(ways[0].env, env), files: map[string]string{file: content}}
}
