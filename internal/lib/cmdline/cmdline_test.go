package cmdline

import "testing"

func TestOnlyPlainNamesAreShown(t *testing.T) {
	for word, want := range map[string]bool{
		"pg_isready": true, "/usr/lib/nagios/check_disk": true, "./g++-13.sh": true, `C:\bin\check.exe`: true,
		"redis-cli -a PW": false, "redis-cli\t-aPW": false, "redis-cli,-a,PW": false, "PGPASSWORD=PW": false, "redis://:PW@db": false, "a\n": false,
	} {
		if IsPlainName(word) != want {
			t.Errorf("%q: want %v", word, want)
		}
	}
}

func TestHideRemovesCommandLines(t *testing.T) {
	for _, c := range []struct {
		args         []string
		output, want string
	}{
		{[]string{`redis-cli -a "PW" ping`}, `exec: "redis-cli -a \"PW\" ping": not found`, `exec: "(hidden)": not found`},
		{[]string{"PGPASSWORD=PW", "psql"}, `exec: "PGPASSWORD=PW": not found`, `exec: "(hidden)": not found`},
		{[]string{"env", "redis-cli -a PW"}, "env: 'redis-cli -a PW': not found", "env: '(hidden)': not found"},
		{[]string{"curl", " ", "http://web/"}, "curl: http://web/ is down", "curl: http://web/ is down"},
	} {
		if got := Hide(c.output, c.args); got != c.want {
			t.Errorf("%q: got %q", c.args, got)
		}
	}
}
