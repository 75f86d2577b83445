// These tests check the documents against the code, and the imports against the layers of the
// architecture. Package tests/guides runs the code that the documents show.
package manual_test

import (
	"os"
	"path/filepath"
	"testing"
)

// checkout is the root of the repository.
const checkout = "../.."

// readText reads a file by its path from the root of the repository.
func readText(t *testing.T, path string) string {
	t.Helper()
	text, err := os.ReadFile(filepath.Join(checkout, path))
	if err != nil {
		t.Fatal(err)
	}
	return string(text)
}
