package localzone

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"
	_ "time/tzdata"
)

const (
	berlin, berlinRule = "Europe/Berlin", "CET-1CEST,M3.5.0,M10.5.0/3"
	tokyo, tokyoRule   = "Asia/Tokyo", "JST-9"

	zoneinfo = "usr/share/zoneinfo/"
)

func zoneFile(rule string) string { return "TZif2\x00\n\x00\n" + rule + "\n" }

func winterIn(t *testing.T, name string) time.Time {
	t.Helper()
	zone, err := time.LoadLocation(name)
	if err != nil {
		t.Fatal(err)
	}
	return time.Date(2027, 1, 15, 12, 0, 0, 0, zone)
}

// machine returns the root of a file system with these files, in which etc/localtime links to link if that is set.
func machine(t *testing.T, link string, files map[string]string) string {
	t.Helper()
	root := t.TempDir()
	for _, dir := range []string{"etc", zoneinfo + "Etc", zoneinfo + "Europe"} {
		if err := os.MkdirAll(filepath.Join(root, dir), 0o700); err != nil {
			t.Fatal(err)
		}
	}

	for name, text := range files {
		if err := os.WriteFile(filepath.Join(root, name), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	if link != "" {
		if err := os.Symlink("../"+link, filepath.Join(root, "etc/localtime")); err != nil {
			t.Skip("no symbolic links:", err)
		}
	}
	return root
}

func TestCandidates(t *testing.T) {
	type files = map[string]string
	for name, c := range map[string]struct {
		cronTZ, tz, link, clock string
		files                   files
		want                    []string
	}{
		"empty image":     {want: []string{"UTC"}},
		"Linux":           {link: zoneinfo + "posix/" + berlin, want: []string{berlin, "UTC"}},
		"macOS":           {link: "var/db/timezone/zoneinfo/" + berlin, want: []string{berlin, "UTC"}},
		"Windows":         {clock: tokyo, want: []string{"<+0900>-09:00", "UTC"}},
		"all differ":      {cronTZ: tokyo, link: zoneinfo + berlin, tz: "EST5EDT", want: []string{tokyo, "EST5EDT", berlin, "UTC"}},
		"all agree":       {cronTZ: berlin, link: zoneinfo + berlin, tz: ":" + berlin, want: []string{berlin, "UTC"}},
		"path in TZ":      {tz: ":/" + zoneinfo + tokyo, want: []string{tokyo, "UTC"}},
		"rule in TZ":      {tz: "CET-1CEST", want: []string{"CET-1CEST", "UTC"}},
		"other file":      {tz: "ROOT/zone", files: files{"zone": zoneFile(tokyoRule)}, want: []string{tokyoRule, "UTC"}},
		"no zone in file": {tz: "ROOT/zone", files: files{"zone": "a\nSecret\n"}, want: []string{"UTC"}},
		"malformed":       {cronTZ: "A b\n", tz: strings.Repeat("A", 65), want: []string{"UTC"}},
		"link to UTC": {
			link: zoneinfo + "Etc/UTC", files: files{zoneinfo + "Etc/UTC": zoneFile("UTC0")},
			want: []string{"UTC"},
		},
		"copy without tzdata": {
			files: files{"etc/localtime": zoneFile(berlinRule)},
			want:  []string{berlinRule, "UTC"},
		},
		"copy with its name": {
			files: files{"etc/localtime": zoneFile(berlinRule), "etc/timezone": berlin + "\n", zoneinfo + berlin: zoneFile(berlinRule)},
			want:  []string{berlin, "UTC"},
		},
		"copy with an outdated name": {
			files: files{"etc/localtime": zoneFile(tokyoRule), "etc/timezone": berlin, zoneinfo + berlin: zoneFile(berlinRule)},
			want:  []string{tokyoRule, "UTC"},
		},
		"mount over the link to UTC": {
			link: zoneinfo + "Etc/UTC", files: files{zoneinfo + "Etc/UTC": zoneFile(berlinRule), "etc/timezone": "Etc/UTC"},
			want: []string{berlinRule, "UTC"},
		},
	} {
		t.Run(name, func(t *testing.T) {
			root := machine(t, c.link, c.files)
			t.Setenv("CRON_TZ", c.cronTZ)
			t.Setenv("TZ", strings.Replace(c.tz, "ROOT", root, 1))

			got := candidates(filepath.Join(root, "etc"), winterIn(t, cmp.Or(c.clock, "UTC")))
			if !slices.Equal(got, c.want) {
				t.Errorf("got %q, want %q", got, c.want)
			}
		})
	}
}

func TestRuleOfClock(t *testing.T) {
	for zone, want := range map[string]string{
		"UTC":              "UTC",
		"Asia/Kolkata":     "<+0530>-05:30",
		"Europe/London":    "<+0000>+00:00<+0100>-01:00,M3.5.0/01:00,M10.5.0/02:00",
		"America/St_Johns": "<-0330>+03:30<-0230>+02:30,M3.2.0/02:00,M11.1.0/02:00",
		"Australia/Sydney": "<+1000>-10:00<+1100>-11:00,M10.1.0/02:00,M4.1.0/03:00",
	} {
		if got := ruleOfClock(winterIn(t, zone)); got != want || !wellFormed.MatchString(got) {
			t.Errorf("%s: got %q, want %q", zone, got, want)
		}
	}
}
