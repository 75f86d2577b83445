package incident_test

import (
	"fmt"
	"testing"

	"github.com/rollcall/rollcall/internal/tools/incidenttest"
)

// TestModel holds the incidents, the messages, the metrics and the overview against the truth.
func TestModel(t *testing.T) {
	for seed := range max(4, *seeds) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) { incidenttest.RunModel(t, seed) })
	}
}
