package clientsdk

import (
	"math"
	"slices"
	"sync"
	"time"
)

// Level says how good a connection is.
type Level int

// The levels, from best to worst.
const (
	Good Level = iota
	Warning
	Critical
)

var levelNames = [...]string{Good: "good", Warning: "warning", Critical: "critical"}

func (l Level) String() string { return levelNames[l] }

// windowSize is the number of tries that the statistics cover. With one heartbeat every 3.3 s
// that is five and a half minutes.
const windowSize = 100

// Quality has the statistics of a lease's last 100 requests.
type Quality struct {
	Level       Level
	Samples     int
	Failures    int
	Loss        float64 // Failures / Samples
	Consecutive int     // failures in a row

	Mean, P95, Jitter time.Duration // of the successful round trips
}

// Thresholds start a Level when one is reached. It ends when all values are below 80 % of them.
type Thresholds struct {
	P95      time.Duration // counts after 20 round trips
	Loss     float64       // failures divided by 100, even with fewer samples
	Failures int           // in a row
}

// The thresholds that are used if Config sets none.
var (
	defaultWarning  = Thresholds{P95: 200 * time.Millisecond, Loss: 0.02, Failures: 3}
	defaultCritical = Thresholds{P95: 500 * time.Millisecond, Loss: 0.05, Failures: 5}
)

const (
	minForP95  = 20  // with fewer, one slow handshake would already be the 95th percentile
	hysteresis = 0.8 // factor of a threshold below which its level ends
)

// orElse returns t with its zero fields taken from other.
func (t Thresholds) orElse(other Thresholds) Thresholds {
	orDefault(&t.P95, other.P95)
	orDefault(&t.Loss, other.Loss)
	orDefault(&t.Failures, other.Failures)
	return t
}

// reachedBy reports whether q reaches at least one of the thresholds, each multiplied by
// factor. epsilon makes up for rounding errors, as in 0.02 x 100 failures.
func (t Thresholds) reachedBy(q Quality, factor float64) bool {
	const epsilon = 1e-9
	judged := q.Samples - q.Failures
	return judged >= minForP95 && float64(q.P95) >= factor*float64(t.P95) ||
		float64(q.Failures)/windowSize >= factor*t.Loss-epsilon ||
		float64(q.Consecutive) >= factor*float64(t.Failures)-epsilon
}

// gradeQuality returns the level of q, if the level before was last.
func gradeQuality(q Quality, last Level, warning, critical Thresholds) Level {
	factor := func(level Level) float64 {
		if last >= level {
			return hysteresis
		}
		return 1
	}
	switch {
	case critical.reachedBy(q, factor(Critical)):
		return Critical
	case warning.reachedBy(q, factor(Warning)):
		return Warning
	}
	return Good
}

// failedTry stands for a try without a usable answer.
const failedTry = -time.Microsecond

// meter collects the round trips of the last tries.
type meter struct {
	warning, critical Thresholds

	mu          sync.Mutex
	ring        [windowSize]int32 // microseconds, because each lease has a meter; negative for a failed try
	n           int               // number of all tries so far
	consecutive int
	last        time.Duration // the last successful round trip
	jitter      float64       // nanoseconds
	level       Level         // the result of the last grading
}

func newMeter(warning, critical Thresholds) *meter {
	return &meter{warning: warning, critical: critical, last: failedTry}
}

// AddTry adds a try to the window: its round trip, or that it has failed.
func (m *meter) AddTry(rtt time.Duration, failed bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if failed {
		m.consecutive++
		rtt = failedTry
	} else {
		m.consecutive = 0
		m.updateJitter(rtt)
	}
	m.ring[m.n%windowSize] = int32(min(rtt.Microseconds(), math.MaxInt32))
	m.n++
}

// updateJitter updates the jitter with a new round trip, as RFC 3550 says in section 6.4.1.
func (m *meter) updateJitter(rtt time.Duration) {
	if m.last != failedTry {
		m.jitter += (math.Abs(float64(rtt-m.last)) - m.jitter) / 16
	}
	m.last = rtt
}

// quality computes the statistics of the window and their level.
func (m *meter) quality() Quality {
	m.mu.Lock()
	defer m.mu.Unlock()
	q := m.summarize()
	m.level = gradeQuality(q, m.level, m.warning, m.critical)
	q.Level = m.level
	return q
}

// P95 returns the 95th percentile of the successful round trips.
func (m *meter) P95() time.Duration { return m.quality().P95 }

func (m *meter) summarize() Quality {
	tries := m.ring[:min(m.n, windowSize)]
	good := make([]time.Duration, 0, windowSize)
	var total time.Duration
	for _, micros := range tries {
		if rtt := time.Duration(micros) * time.Microsecond; rtt != failedTry {
			good = append(good, rtt)
			total += rtt
		}
	}
	q := Quality{
		Samples: len(tries), Failures: len(tries) - len(good),
		Consecutive: m.consecutive, Jitter: time.Duration(m.jitter),
	}
	if len(tries) > 0 {
		q.Loss = float64(q.Failures) / float64(len(tries))
	}
	if len(good) > 0 {
		slices.Sort(good)
		q.Mean = total / time.Duration(len(good))
		q.P95 = good[(len(good)*95+99)/100-1]
	}
	return q
}
