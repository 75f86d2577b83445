package availability

import (
	"encoding/csv"
	"errors"
	"strconv"
	"strings"
	"testing"
	"unicode"

	"github.com/rollcall/rollcall/api/wire"
)

func TestCSVHasPlainNumbersAndEmptyUnknowns(t *testing.T) {
	report := &wire.AvailabilityReport{
		Since: wire.Time(at(t, "2026-12-01T00:00:00Z").UnixMilli()),
		Until: wire.Time(at(t, "2027-01-01T00:00:00Z").UnixMilli()),
		Things: []wire.ThingAvailability{
			{
				NS: "default", Kind: "service", Name: `a,"b"`, Watched: true, Percent: new(99.955),
				Outages: 2, DownMS: 1_200_500, LongestMS: 900_000, SilencedMS: 1, ObservedMS: 2_678_399_999,
			},
			{NS: "007", Kind: "job", Name: "=1+1", Percent: new(0.0), Runs: &wire.RunCounts{Bad: 2, KnownSince: 1_796_900_000_000}},
			{NS: "default", Kind: "job", Name: "new", UnknownMS: 2_678_400_000},
		},
	}

	const times = ",2026-12-01T00:00:00Z,2027-01-01T00:00:00Z\n"
	const want = "ns,kind,name,watched,percent,outages,down_seconds,longest_seconds,silenced_seconds,unknown_seconds,excused_seconds," +
		"observed_seconds,good_runs,bad_runs,runs_known_since,since,until\n" +
		`default,service,"a,""b""",true,99.955,2,1200.5,900,0.001,0,0,2678399.999,,,` + times +
		"'007,job,'=1+1,false,0,0,0,0,0,0,0,0,0,2,2026-12-10T10:53:20Z" + times +
		"default,job,new,false,,,,,0,2678400,0,0,,," + times

	var got strings.Builder
	if err := WriteCSV(&got, report); err != nil || got.String() != want {
		t.Errorf("got %v and\n%s\nwant\n%s", err, &got, want)
	}
}

var errFull = errors.New("the disk is full")

type fullDisk struct{}

func (fullDisk) Write([]byte) (int, error) { return 0, errFull }

func TestCSVReportsAFailedWrite(t *testing.T) {
	if err := WriteCSV(fullDisk{}, new(wire.AvailabilityReport)); !errors.Is(err, errFull) {
		t.Errorf("got %v, want %v", err, errFull)
	}
}

var (
	convertedNames = []string{
		"=1+1", "+1", "-x", "@a", " =1", "'a", "#N/A", "$5", "(5)", ".5", "＝1",
		"007", "1e5", "1E+5", "1.10", "10.0.0.1", "5%", "1/2", "12:30", "5pm", "2026-12-01", "2026-12-01T10:00:00Z",
		"1-jan", "dec-1", "MARCH1", "sept2", "Mon Dec 7", "true", "FALSE",
	}
	ordinaryNames = []string{
		"web", "web-1", "db1.example.com", "_acme", "a1", "e2e", "mon1", "may", "marketing-2", "decoder1", "2fa", "3scale", "true-north",
		"josé", "商店", "a=b", "nightly:backup",
	}
)

func TestOnlyNamesThatASpreadsheetWouldConvertAreMarked(t *testing.T) {
	want := map[string]string{"a;=1+1;b": "a;'=1+1;b"}
	for _, name := range convertedNames {
		want[name] = "'" + name
	}
	for _, name := range ordinaryNames {
		want[name] = name
	}

	for name, cell := range want {
		if got := textCell(name); got != cell {
			t.Errorf("%q: got %q, want %q", name, got, cell)
		}
	}
}

// FuzzNameInCSV reads a name back as the guide says: without the apostrophe at its start and after each semicolon.
func FuzzNameInCSV(f *testing.F) {
	for _, name := range append(convertedNames, "a;'b", `"`, "web") {
		f.Add(name)
	}

	f.Fuzz(func(t *testing.T, name string) {
		if strings.ContainsFunc(name, unicode.IsControl) {
			t.Skip("no name has a control character")
		}

		var file strings.Builder
		if err := WriteCSV(&file, &wire.AvailabilityReport{Things: []wire.ThingAvailability{{Name: name}}}); err != nil {
			t.Fatal(err)
		}
		records, err := csv.NewReader(strings.NewReader(file.String())).ReadAll()
		if err != nil {
			t.Fatal(err)
		}

		cell := records[1][2]
		if got := strings.ReplaceAll(strings.TrimPrefix(cell, "'"), ";'", ";"); got != name {
			t.Errorf("got %q from the cell %q, want %q", got, cell, name)
		}
		for part := range strings.SplitSeq(cell, ";") {
			_, err := strconv.ParseUint(part, 10, 64)
			if err == nil || strings.IndexAny(strings.TrimSpace(part), "=+-@") == 0 {
				t.Errorf("got the cell %q, want text", cell)
			}
		}
	})
}
