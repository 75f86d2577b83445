package words

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// linuxSignals has the names of the signals from 1 on.
const linuxSignals = "HUP INT QUIT ILL TRAP ABRT BUS FPE KILL USR1 SEGV USR2 PIPE ALRM TERM STKFLT " +
	"CHLD CONT STOP TSTP TTIN TTOU URG XCPU XFSZ VTALRM PROF WINCH IO PWR SYS"

// KilledBy returns the reason for a failure whose exit status is the name of a signal, as systemd reports
// it (TERM, RTMIN+3) or with SIG. For any other status it returns "". The numbers are those of Linux with glibc.
func KilledBy(status string) string {
	const firstRealTime, lastRealTime = 34, 64
	name := strings.TrimPrefix(strings.Replace(status, " ", "+", 1), "SIG") // a URL's query turns + into a space
	number := 1 + slices.Index(strings.Fields(linuxSignals), name)
	if text, isRealTime := strings.CutPrefix(name, "RTMIN+"); isRealTime {
		if n, err := strconv.ParseUint(text, 10, 8); err == nil && n <= lastRealTime-firstRealTime {
			number, name = firstRealTime+int(n), fmt.Sprint("RTMIN+", n)
		}
	}
	if number == 0 {
		return ""
	}
	return fmt.Sprintf("killed by signal %d (SIG%s)", number, name)
}
