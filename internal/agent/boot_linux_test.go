package agent

import "testing"

func TestKeptLeaseDoesNotDependOnTheBoot(t *testing.T) {
	if plain, kept := (&Config{}).bootID(), (&Config{KeepListed: true}).bootID(); plain == "" || kept != "" {
		t.Errorf("the boot is %q, and %q with KeepListed", plain, kept)
	}
}
