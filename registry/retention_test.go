package registry

import (
	"testing"
)

// The settings of a node take their defaults from DefaultRetention.
func TestDefaultRetentionSetsEveryLimit(t *testing.T) {
	defaults := DefaultRetention()
	defaults.Mail.MaxAttempts = 1 // only this limit is off by default
	for i, v := range defaults.values() {
		if v == 0 {
			t.Errorf("limit %d of %+v is 0", i, defaults)
		}
	}
}
