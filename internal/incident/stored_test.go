package incident

import (
	"encoding/json"
	"fmt"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

// In format 4, "finished" is a bool. Later formats have a count under that name.
func TestFinishedRecordsOfFormat4AreRead(t *testing.T) {
	for _, test := range []struct{ kind, memo, want string }{
		{wire.SubjectService, `"finished":true`, wire.OutcomeFinished},
		{wire.SubjectJob, `"finished":true`, wire.OutcomeRetired},
		{wire.SubjectJob, `"finished":true,"paused":true`, wire.OutcomePaused},
		{wire.SubjectJob, `"was_well":true`, ""},
	} {
		stored := fmt.Sprintf(`{"id":7,"subject":{"kind":%q,"name":"backup"},"memo":{"began":1,"count":2,%s}}`, test.kind, test.memo)

		var in Incident
		if err := json.Unmarshal([]byte(stored), &in); err != nil {
			t.Errorf("%s: %v", stored, err)
			continue
		}
		if want := (memo{Count: 2, Ending: test.want}); in.ID != 7 || in.Memo != want {
			t.Errorf("%s: got id %d and %+v, want id 7 and %+v", stored, in.ID, in.Memo, want)
		}
	}
}
