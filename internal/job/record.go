package job

import (
	"cmp"
	"encoding/json"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"github.com/rollcall/rollcall/api/wire"
)

// The limits of one record.
const (
	maxRuns   = 20
	maxOutput = 3 * wire.MaxRunOutput // of all its runs
)

// record is the stored state of a job: a line of JSON, and then the output of its runs. So
// decoding copies no output, and no escapes inflate it.
type record struct {
	Own      wire.Timing  `json:"own"`                // from its pings
	Declared *wire.Timing `json:"declared,omitempty"` // from its expectation
	Keyed    bool         `json:"keyed,omitempty"`    // its first ping came with a ping key
	// NamesTTL says that a ping has set the TTL, which may equal the default.
	NamesTTL bool `json:"names_ttl,omitempty"`

	// OtherZones are the zones besides Own.TZ that its own schedule may have. See zones.go.
	OtherZones []string `json:"other_zones,omitempty"`

	Labels         *labels `json:"labels,omitempty"` // from its pings; nil in format 4, where only the lease has them
	DeclaredLabels labels  `json:"declared_labels,omitzero"`

	State  string `json:"state"`            // never wire.JobRunning; see settle
	Heard  bool   `json:"heard,omitempty"`  // it has pinged at least once
	Leased bool   `json:"leased,omitempty"` // its lease was alive after the last write

	Misses   int       `json:"misses,omitempty"`    // in a row
	MissedAt wire.Time `json:"missed_at,omitempty"` // when the last of them was recorded
	// Streak counts the bad runs since the job was last free of them, as its incident does.
	Streak int `json:"streak,omitempty"`

	Due      wire.Time `json:"due,omitempty"`      // of the next run
	Deadline wire.Time `json:"deadline,omitempty"` // from then on it is late or hung; 0 while it is paused
	// Expires is Deadline in cluster time, and TTL how far ahead that was when it was set.
	Expires int64  `json:"expires,omitempty"`
	TTL     uint32 `json:"ttl,omitempty"`

	RetryUntil wire.Time `json:"retry_until,omitempty"` // a failed attempt is reported then, unless a retry is in progress

	// ExcusedDue is when the stopped run was due that no result has followed yet. See stop.go.
	ExcusedDue wire.Time `json:"excused_due,omitempty"`

	// The latest start with Once has taken all runs of the schedule Claimed that are due before ClaimedUntil.
	Claimed      string    `json:"claimed,omitempty"`
	ClaimedUntil wire.Time `json:"claimed_until,omitempty"`
	ClaimedBy    string    `json:"claimed_by,omitempty"` // the id of that start
	ClaimedAt    wire.Time `json:"claimed_at,omitempty"` // when it was fired
	ClaimedIn    string    `json:"claimed_in,omitempty"` // its likeliest zone

	// Origin is basis.origin as of the last write, or 0 if an earlier release wrote the record. See restore.go.
	Origin uint64 `json:"origin,omitempty"`

	Runs []*run `json:"runs,omitempty"` // newest first
}

type run struct {
	wire.Run
	// Revision finds the end record that the run has caused: it is the job's first at or after this revision.
	Revision    uint64 `json:"revision,omitempty"`
	OutputBytes int    `json:"output_bytes,omitempty"` // only in the stored form
	MetaHost    string `json:"meta_host,omitempty"`    // from the meta of its reports; unlike Host, no message shows it

	Standing standing  `json:"standing,omitempty"`
	GraceEnd wire.Time `json:"grace_end,omitempty"` // until then, its failure awaits a retry
	// ResumedStreak is the job's Streak if Resume has reported this run again, and otherwise 0.
	ResumedStreak int `json:"resumed_streak,omitempty"`
	// Guessed says that its failure came without an id, and so may be another run's.
	Guessed bool `json:"guessed,omitempty"`

	// DueBefore is when a run was due as this one started. It is 0 once a result has made it needless.
	DueBefore wire.Time `json:"due_before,omitempty"`
	// Untimed says that its wrapper has named no timing but a TTL, so that the job's grace is not meant as its limit.
	Untimed bool `json:"untimed,omitempty"`

	// heardAt is the cluster time of its last heartbeat. It is 0 unless the run is known to live.
	heardAt int64
	// MayFallSilent says that the end of its heartbeats is only a warning. SilentSince is then the time of the last one.
	MayFallSilent bool      `json:"may_fall_silent,omitempty"`
	SilentSince   wire.Time `json:"silent_since,omitempty"`
	// StateBefore is empty unless it is hung because its heartbeats have stopped. Earlier releases restore this state when they resume.
	StateBefore string `json:"state_before,omitempty"`
	// Overtaken says that a later run has succeeded since this stuck run was last heard from. Outlived counts
	// how often it was heard from after such a success, up to the job's tolerance.
	Overtaken bool `json:"overtaken,omitempty"`
	Outlived  int  `json:"outlived,omitempty"`
}

// labels are the service and the tags, by which tokens and receivers select a job.
type labels struct {
	Service string   `json:"service,omitempty"`
	Tags    []string `json:"tags,omitempty"`
}

// labels returns the job's own labels, overridden by the declared ones.
func (r *record) labels() labels {
	l := labels{cmp.Or(r.DeclaredLabels.Service, r.Labels.Service), r.DeclaredLabels.Tags}
	if len(l.Tags) == 0 {
		l.Tags = r.Labels.Tags
	}
	return l
}

func (r *run) isRunning() bool { return r.Result == wire.RunRunning }

// hasRun reports whether an entry is a run that has started or ended.
func (r *run) hasRun() bool { return r.Result != wire.RunMissed && r.Result != wire.RunLog }

func (r *run) hasResult() bool { return r.Result == wire.RunOK || r.Result == wire.RunFailed }

func (r *run) hasEnded() bool { return r.hasResult() || r.Result == wire.RunStopped }

func (r *run) hasResultOrHung() bool { return r.hasResult() || r.Result == wire.RunHung }

func (r *run) hasFailedOrHung() bool { return r.Result == wire.RunFailed || r.Result == wire.RunHung }

// isStuck reports whether a run is overdue, and known to live.
func (r *run) isStuck() bool { return r.Result == wire.RunHung && r.heardAt != 0 }

func (r *run) onHost() string {
	if r.Host == "" {
		return ""
	}
	return " on " + r.Host
}

func (r record) encode() string {
	var output []byte
	r.Runs = slices.Clone(r.Runs)
	for i, whole := range r.Runs {
		short := *whole
		output, short.Output, short.OutputBytes = append(output, whole.Output...), "", len(whole.Output)
		r.Runs[i] = &short
	}
	var text strings.Builder
	encoder := json.NewEncoder(&text)
	encoder.SetEscapeHTML(false)
	_ = encoder.Encode(r) // never fails
	text.Write(output)
	return text.String()
}

func decode(value string) (r record, ok bool) {
	line, output, _ := strings.Cut(value, "\n")
	if line == "" || json.Unmarshal([]byte(line), &r) != nil {
		return record{}, false
	}
	for _, run := range r.Runs {
		if run == nil || run.OutputBytes < 0 || run.OutputBytes > len(output) {
			return record{}, false
		}
		run.Output, output = output[:run.OutputBytes], output[run.OutputBytes:]
	}
	return r, true
}

func (r *record) add(w wire.Run) *run {
	r.Runs = slices.Insert(r.Runs, 0, &run{Run: w})
	return r.Runs[0]
}

// newest returns the newest run that matches, or nil.
func (r *record) newest(matches func(*run) bool) *run {
	if i := slices.IndexFunc(r.Runs, matches); i >= 0 {
		return r.Runs[i]
	}
	return nil
}

func (r *record) lastSuccess() *run {
	return r.newest(func(known *run) bool { return known.Result == wire.RunOK })
}

// oldestRunning returns the run that will hang first, or nil.
func (r *record) oldestRunning() *run {
	for _, run := range slices.Backward(r.Runs) {
		if run.isRunning() {
			return run
		}
	}
	return nil
}

// trim drops the oldest runs and the oldest output. It spares the run that will hang first, the latest failure
// and success, and the bad runs that are the last to be cleared, so that the successes of a frequent job erase none of them.
func (r *record) trim() {
	var youngest *run
	for _, bad := range r.Runs {
		if bad.Standing != cleared && bad.hasFailedOrHung() && (youngest == nil || bad.began() > youngest.began()) {
			youngest = bad
		}
	}
	failed := r.newest(func(run *run) bool { return run.Result == wire.RunFailed })
	spared := []*run{r.oldestRunning(), failed, youngest, r.cause(), r.lastSuccess()}
	for _, known := range r.Runs {
		if known.isStuck() && len(spared) < maxRuns/2 { // a heartbeat brings any other back
			spared = append(spared, known)
		}
	}

	for i := len(r.Runs) - 1; len(r.Runs) > maxRuns; i-- {
		if !slices.Contains(spared, r.Runs[i]) {
			r.Runs = slices.Delete(r.Runs, i, i+1)
		}
	}

	free := maxOutput - wire.MaxRunOutput
	for _, run := range r.Runs {
		if run == failed {
			continue
		}
		if free -= len(run.Output); free < 0 {
			run.Output = ""
		}
	}
}

// terminalCodes matches the colors and cursor movements of a terminal.
var terminalCodes = regexp.MustCompile(`\x1b\[[0-?]*[ -/]*[@-~]`)

var lineEnds = strings.NewReplacer("\r\n", "\n", "\r", "\n")

// addOutput appends to the output of a run, and keeps its end as plain text.
func (r *run) addOutput(output string) {
	output = strings.Map(func(c rune) rune {
		if c != '\n' && c != '\t' && !unicode.IsGraphic(c) {
			return -1
		}
		return c
	}, lineEnds.Replace(terminalCodes.ReplaceAllString(output, "")))
	switch {
	case output == "":
		return
	case !strings.HasPrefix(output, r.Output): // or else it is a retry, or the whole log again
		output = strings.TrimSuffix(r.Output, "\n") + "\n" + output
	}
	r.Output = strings.ToValidUTF8(output[max(0, len(output)-wire.MaxRunOutput):], "")
}
