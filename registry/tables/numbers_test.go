package tables

import (
	"go/ast"
	"go/parser"
	"go/token"
	"go/types"
	"maps"
	"testing"
)

// stored has the numbers that data directories and backups contain. Only add to it.
var stored = map[string]string{
	"Cursor":        "1",
	"OpenIncidents": "2",
	"History":       "3",
	"Dismissals":    "4",
	"Expectations":  "5",
	"Silences":      "6",
	"Receivers":     "7",
	"Jobs":          "8",
	"Drains":        "9",
	"RunHeartbeats": "10",
	"Startups":      "11",
	"Coverage":      "12",
	"Phases":        "13",
	"RunCounts":     "14",
	"Lifetimes":     "15",
}

func TestNumbersKeepTheirStoredValues(t *testing.T) {
	if got := declared(t); !maps.Equal(got, stored) {
		t.Errorf("the tables are %v, but the stored numbers are %v", got, stored)
	}
}

func TestNumbersDiffer(t *testing.T) {
	names := map[string]string{}
	for name, number := range declared(t) {
		if other, taken := names[number]; taken {
			t.Errorf("%s and %s both have the number %s", name, other, number)
		}
		names[number] = name
	}
}

// declared returns the values of the constants by name. It reads the source, so that it cannot miss a new table.
func declared(t *testing.T) map[string]string {
	t.Helper()
	files := token.NewFileSet()
	file, err := parser.ParseFile(files, "numbers.go", nil, 0)
	if err != nil {
		t.Fatal(err)
	}
	pkg, err := new(types.Config).Check("tables", files, []*ast.File{file}, nil)
	if err != nil {
		t.Fatal(err)
	}

	numbers := map[string]string{}
	for _, name := range pkg.Scope().Names() {
		if c, ok := pkg.Scope().Lookup(name).(*types.Const); ok {
			numbers[name] = c.Val().String()
		}
	}
	return numbers
}
