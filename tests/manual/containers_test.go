package manual_test

import (
	"regexp"
	"strings"
	"testing"
)

// TestBuilderImageFollowsTheReleaseToolchain keeps the Go of `docker compose up` equal to
// the Go of releases, which govulncheck examines.
func TestBuilderImageFollowsTheReleaseToolchain(t *testing.T) {
	release := regexp.MustCompile(`RELEASE_GO:=go([^}]+)}`).FindStringSubmatch(readText(t, "tests/settings.sh"))
	if release == nil {
		t.Fatal("tests/settings.sh does not set RELEASE_GO")
	}
	if want := "ARG BUILDER_IMAGE=golang:" + release[1] + "\n"; !strings.Contains(readText(t, "Dockerfile"), want) {
		t.Errorf("the Dockerfile needs the line %q", want)
	}
}
