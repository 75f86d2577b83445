package sample

import (
	"os"
	"testing"
)

func TestPasses(t *testing.T) { t.Run("subtest", func(*testing.T) {}) }

func TestSkips(t *testing.T) { t.Skip() }

func TestCrashes(*testing.T) { os.Exit(3) }

// The rounds run in several processes, so a file counts them.
func TestFailsInItsThirdRound(t *testing.T) {
	file := os.Getenv("SAMPLE_COUNTER")
	earlier, _ := os.ReadFile(file)
	if err := os.WriteFile(file, append(earlier, '.'), 0o600); err != nil {
		t.Fatal(err)
	}
	if len(earlier) == 2 {
		t.Error("bad luck")
	}
}
