package incident

import (
	"encoding/json"
	"fmt"
	"reflect"
	"testing"

	"github.com/rollcall/rollcall/api/wire"
)

// A field that either conversion forgets would be lost with the next change of the leader.
func TestEveryStoredFieldSurvivesTheEngine(t *testing.T) {
	var in Incident
	fill(reflect.ValueOf(&in).Elem(), new(int))
	in.Outcome, in.EndedAt, in.Ended = "", 0, 0 // the engine keeps only open incidents
	in.Dismissal = nil

	for _, name := range makeupNames {
		in.Memo.Makeup, in.Memo.Registered = name, name == ""

		want, _ := json.Marshal(&in)
		got, _ := json.Marshal(recordOf(&in).stored())
		if string(got) != string(want) {
			t.Errorf("\n got %s\nwant %s", got, want)
		}
	}
}

// fill sets every exported field below v. No two numbers or strings are the same.
func fill(v reflect.Value, counter *int) {
	*counter++

	switch {
	case v.Kind() == reflect.Struct:
		for _, field := range v.Fields() {
			fill(field, counter)
		}
	case !v.CanSet():
	case v.Kind() == reflect.Slice:
		v.Set(reflect.MakeSlice(v.Type(), 1, 1))
		fill(v.Index(0), counter)
	case v.Kind() == reflect.String:
		v.SetString(fmt.Sprint("s", *counter))
	case v.Kind() == reflect.Bool:
		v.SetBool(true)
	case v.CanInt():
		v.SetInt(int64(*counter))
	case v.CanUint():
		v.SetUint(uint64(*counter))
	}
}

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
