package planted

// These bugs take out an early stop of a lock's holder. tests/locks must find an overlap.
var (
	LateContext = bug("LateContext", "the context of a lock ends only at the expiry",
		replace("clientsdk/lock.go", "h.remaining(clock) - l.margin", "h.remaining(clock)"))
	LateWatchdog = bug("LateWatchdog", "the watchdog starts to stop a command only at the expiry",
		replace("internal/cli/supervise/watchdog_unix.go", "w.Expiry - w.StopMargin - now()", "w.Expiry - now()"),
		replace("internal/cli/supervise/watchdog_unix.go", "min(killAt, w.Expiry-w.KillMargin)", "killAt + w.StopMargin"))
)
