package query

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/catalog"
	"github.com/rollcall/rollcall/internal/cli/command"
	"github.com/rollcall/rollcall/internal/cli/render"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// whyCommand is rollcall why.
type whyCommand struct{ viewCommand }

func newWhyCmd() *cobra.Command {
	c := whyCommand{viewCommand{sentences: true}}
	cmd := c.Bind(&cobra.Command{
		Use:        "why ID|NAME",
		Short:      "Explain the state of an id, or of a service, machine, lock or other thing",
		SuggestFor: []string{"describe", "get", "show", "inspect", "info"},
		Long: `Explain why an id is alive, or why it is not, and what happened to it recently. The cluster keeps the end record of a
lease for a limited time (see the setting certificate-age). With --watch the command runs until Ctrl-C, and explains again
after each event of the id.

If the cluster does not know the id, explain the service, machine, job, lock, person, device or room of that name. The exit
code is 3 whenever the cluster does not know the id, even then. rollcall status NAME has an exit code for its health.`,
		Example: "  rollcall why web-1\n  rollcall why web-1 --watch\n  rollcall why payments\n  rollcall why orders/1042",
	}, c.explainID, &c.Consistency)
	cmd.Flags().BoolVar(&c.watch, "watch", false, "explain again after each event of the id, until Ctrl-C")
	return cmd
}

func (c *whyCommand) explainID(cmd *cobra.Command, r *command.Client, args []string) error {
	id := args[0]
	err := c.show(cmd, r, id, func(ctx context.Context, w io.Writer, query url.Values) (http.Header, error) {
		body, header, err := r.Call(ctx, command.Request{Path: command.LeasePath(id, ""), Query: query})
		if err != nil {
			return nil, err
		}
		return header, c.Print(w, body, func(w io.Writer, wide bool) error {
			l, err := command.DecodeResponse[wire.Lease](body)
			if err != nil {
				return err
			}

			job := r.JobOf(ctx, l)
			if lines := explainIdleJob(&job, l.Certificate); lines != nil {
				printLines(w, lines)
				return nil
			}

			l.RenewedAt = lastPing(l, &job)
			drain := r.ExplainDrain(ctx, l)
			roles := slices.Concat(explainAsThing(ctx, r, l, answerRevision(header), len(drain) > 0), drain, explainLock(ctx, r, l), explainJob(job), explainMail(ctx, r, id))
			roles = append(roles, explainUncountedOf(ctx, r, l, &job)...)
			printExplanation(w, l, roles, c.fetchEvents(ctx, r, id, query.Get("min_revision")), wide)
			printFailedOutput(w, &job)
			return nil
		})
	})

	if id != "" && (transport.IsNotFound(err) || errors.Is(err, wire.CodeInvalidRequest)) {
		return c.explainThings(cmd, r, id, err)
	}
	return err
}

// hintAtAgent adds advice to an error that says that an id is unknown, if the id is the name of a
// machine with an agent.
func hintAtAgent(ctx context.Context, r *command.Client, id string, err error) error {
	if !errors.Is(err, wire.CodeLeaseNotFound) {
		return err
	}
	l, _, failed := command.RequestJSON[wire.Lease](ctx, r, command.Request{Path: command.LeasePath(catalog.MachineID(id), "")})
	if failed != nil {
		return err
	}
	return fmt.Errorf("%w; for the machine, see rollcall why %s%s", err, command.ShellWord(l.ID), command.NSFlag(l.NS))
}

// fetchEvents returns the events of an id, or none if they cannot be read, for
// example because the token does not allow it: the rest is explained all the same.
func (c *whyCommand) fetchEvents(ctx context.Context, r *command.Client, id, revision string) wire.HistoryPage {
	query := url.Values{"limit": {strconv.Itoa(maxWhyEvents)}}
	command.SetUnlessEmpty(query, "min_revision", revision)
	page, _, err := command.RequestJSON[wire.HistoryPage](ctx, r, command.Request{Path: command.LeasePath(id, "/history"), Query: query})
	if err != nil {
		return wire.HistoryPage{}
	}
	return *page
}

// explainLock says whether a lease holds a lock or waits for one. It says nothing about other
// leases, or if the lock cannot be read.
func explainLock(ctx context.Context, r *command.Client, l *wire.Lease) []string {
	lock, _ := r.LockOf(ctx, l.ID)
	name := cmp.Or(lock.LockName, lock.Name)
	same := func(other wire.Lease) bool { return other.Epoch == l.Epoch }
	if slices.ContainsFunc(lock.Holders, same) {
		return []string{"It holds the lock " + name + "."}
	}
	if i := slices.IndexFunc(lock.Waiters, same); i >= 0 {
		return []string{fmt.Sprintf("It waits for the lock %s, as number %d of %d.", name, i+1, lock.Waiting)}
	}
	return nil
}

// explainJob points to the runs of a job, unless its lease says all about it.
func explainJob(job wire.Job) []string {
	if job.State == wire.JobLate {
		return []string{fmt.Sprintf("The job is late: see rollcall jobs show %s%s.", command.ShellWord(job.ID), command.NSFlag(job.NS))}
	}
	if job.GraceMS == 0 && job.RunningSince == 0 && job.State != wire.JobHung && job.State != wire.JobPaused {
		return nil
	}
	return []string{fmt.Sprintf("It is a job in the state %s: see rollcall jobs show %s%s.", job.State, command.ShellWord(job.ID), command.NSFlag(job.NS))}
}

// printFailedOutput prints the kept output of a job's last run, if that run has failed.
func printFailedOutput(w io.Writer, job *wire.Job) {
	last := job.LastRun // it comes without its output
	if last == nil || last.Result != wire.RunFailed {
		return
	}

	i := slices.IndexFunc(job.Runs, func(run wire.Run) bool {
		return run.Result == last.Result && run.ID == last.ID && run.EndedAt == last.EndedAt
	})
	if i >= 0 && job.Runs[i].Output != "" {
		fmt.Fprint(w, "  The output of its failed run:\n", render.QuoteOutput(job.Runs[i].Output))
	}
}

// lastPing returns when a lease was last renewed by its holder. The cluster also renews the lease of a job
// when it moves the deadline, as after a restore.
func lastPing(l *wire.Lease, job *wire.Job) wire.Time {
	var reported wire.Time
	for _, run := range job.Runs {
		reported = max(reported, run.StartedAt, run.EndedAt)
	}

	const commitMS = 2000 // between a report and the renewal that it causes
	if reported == 0 || job.RunningSince != 0 || l.RenewedAt-reported <= commitMS {
		return l.RenewedAt
	}
	return reported
}

// explainIdleJob stands in for the end record of a job that is paused or waits, and is nil for any other lease. That
// record says that the job has left, and can have the time of the pause as its last ping.
func explainIdleJob(job *wire.Job, end *wire.Certificate) (lines []string) {
	id := command.ShellWord(job.ID) + command.NSFlag(job.NS)
	switch {
	case end == nil:
		return nil
	case job.State == wire.JobPaused:
		lines = []string{job.ID + " is not alive: the job is paused, so it raises no alerts.", "To watch it again: rollcall jobs resume " + id}
	case job.State != wire.JobWaiting || job.RetryUntil != 0:
		return nil
	case job.Declared: // it also waits after rollcall leave, and if it was declared after its lease had ended
		lines = []string{job.ID + " is not alive: the job was declared or resumed, and waits for its next run."}
	default:
		lines = []string{job.ID + " is not alive: the job was resumed, and waits for its next run."}
	}

	if job.DueAt != 0 {
		lines = append(lines, "That run is due at "+render.Time(job.DueAt)+".")
	}
	if job.Schedule != "" {
		lines = append(lines, "Its schedule is "+render.Schedule(job.Timing)+".")
	}
	if job.SucceededAt != 0 {
		lines = append(lines, "Its last success was at "+render.Time(job.SucceededAt)+".")
	}
	return append(lines, "For its runs, see rollcall jobs show "+id+".")
}

// printExplanation explains a lease, or its end if it has ended, and then its past.
func printExplanation(w io.Writer, l *wire.Lease, roles []string, past wire.HistoryPage, wide bool) {
	lines := explainLease(l, wide)
	if l.Certificate != nil {
		lines = explainEnd(l.Certificate, wide)
	}
	printLines(w, slices.Concat(lines[:1], roles, lines[1:], explainRegistration(l), explainPast(past)))
}

// printLines prints a headline, and indents the other lines.
func printLines(w io.Writer, lines []string) {
	fmt.Fprintln(w, render.Printable(lines[0]))
	for _, line := range lines[1:] {
		fmt.Fprintln(w, " ", render.Printable(line))
	}
}

// explainRegistration names the owner and the parent of a lease. For one that has ended it also
// says what it had registered, which no list shows any more.
func explainRegistration(l *wire.Lease) (lines []string) {
	add := func(format, value string) {
		if value != "" {
			lines = append(lines, fmt.Sprintf(format, value))
		}
	}
	c := l.Certificate
	if c == nil {
		add("Its owner is %s.", l.Owner)
		if l.Parent != nil {
			add("It is a child of %s, and ends with it.", l.Parent.ID)
		}
		return lines
	}
	add("Its owner was %s.", c.Owner)
	if c.Parent != nil && !c.WithParent {
		add("It was a child of %s.", c.Parent.ID)
	}
	add("Its address was %s.", wire.FormatAddress(c.Address, c.Port))
	if c.Tags != nil {
		add("Its tags were %s.", strings.Join(*c.Tags, " "))
	}
	if c.Meta != nil {
		add("Its meta was %s.", render.Meta(*c.Meta))
	}
	if c.Parent != nil && c.WithParent {
		add("For the end of its parent, see rollcall why %s.", command.ShellWord(c.Parent.ID)+command.NSFlag(c.NS))
	}
	return lines
}

func explainLease(l *wire.Lease, wide bool) []string {
	lines := []string{l.ID + " is " + l.State + "."}
	if l.Check != nil {
		lines[0] = l.ID + " is " + l.State + ", because its check is " + l.Check.Status + "."
		if isUnhealthy(*l) {
			lines[0] = l.ID + " is unhealthy: it" + strings.TrimPrefix(lines[0], l.ID)
		}
		lines = append(lines, explainOutput(l.Check)...)
	}
	if l.HeldReason != "" {
		lines = append(lines, "Its TTL has passed, but the cluster holds it instead of ending it: "+l.HeldReason+".")
	}
	lines = append(lines,
		fmt.Sprintf("%s was granted at %s with a TTL of %s.", itOrEpoch(l.Epoch, wide), render.Time(l.GrantedAt), render.Milliseconds(l.TTLMS)),
		explainRenewals(l))
	if l.Missed > 0 {
		lines = append(lines, fmt.Sprintf("It skipped %s.", render.Count(l.Missed, "sequence number")))
	}
	if l.Late {
		lines = append(lines, "Its TTL has passed on the node that responded, but only the leader can end it.")
	}
	if l.Flapping {
		lines = append(lines, "It has recently come and gone often.")
	}
	return lines
}

// itOrEpoch returns the subject of a sentence about a lease.
func itOrEpoch(epoch uint64, wide bool) string {
	if wide {
		return fmt.Sprintf("Epoch %d", epoch)
	}
	return "It"
}

func explainOutput(c *wire.Check) []string {
	if c.Output == "" {
		return nil
	}
	return []string{"The check reported: " + c.Output}
}

func explainRenewals(l *wire.Lease) string {
	if l.Pinged {
		age := max(sinceRenewal(l), time.Now().UnixMilli()-int64(l.RenewedAt)) // its TTL stands still without a leader
		return fmt.Sprintf("Its last ping was at %s, %s ago. %s", render.Time(l.RenewedAt), render.Milliseconds(age), explainDeadline(l, "another ping"))
	}
	if l.Renewals == 0 && l.Parent != nil { // it has a TTL of its own, or shows that of its parent
		return explainDeadline(l, "a renewal")
	}
	if l.Renewals == 0 {
		return "It has not been renewed yet. " + explainDeadline(l, "a renewal")
	}
	return fmt.Sprintf("It was renewed %s, last %s ago with seq %d. %s",
		render.Times(l.Renewals), render.Milliseconds(sinceRenewal(l)), l.Seq, explainDeadline(l, "another renewal"))
}

func explainDeadline(l *wire.Lease, renewal string) string {
	if l.ExpiresInMS < 0 {
		return "Its TTL passed " + render.Milliseconds(-l.ExpiresInMS) + " ago."
	}
	if isOverdueDevice(l) {
		return "Its TTL has passed. After an outage, a device can wait up to 2 minutes while others still return late."
	}
	return fmt.Sprintf("Without %s it ends in %s.", renewal, render.Milliseconds(l.ExpiresInMS))
}

func isOverdueDevice(l *wire.Lease) bool {
	isDevice := l.Owner != "" && !l.Pinged
	return isDevice && l.State == "alive" && l.ExpiresInMS == 0
}

func explainEnd(c *wire.Certificate, wide bool) []string {
	lines := []string{c.ID + " is not alive: " + render.Cause(c) + "."}
	lines = append(lines, fmt.Sprintf("%s ended at %s%s.", itOrEpoch(c.Epoch, wide), render.Time(c.At), render.IfWide(wide, ", revision %d", c.Revision)))
	if c.WithParent && c.Parent != nil {
		lines[0] = c.ID + " is not alive: it ended with its parent " + c.Parent.ID + "."
		if c.Failed {
			lines = append(lines, withText("Its parent failed", strings.TrimSuffix(c.Reason, "."))+".")
		}
		return lines
	}
	if c.Check != nil {
		lines = append(append(lines, "Its check was "+c.Check.Status+"."), explainOutput(c.Check)...)
	}
	if c.EvictedBy != "" {
		lines = append(lines, "It was evicted with token "+c.EvictedBy+".")
	}
	switch age := render.Milliseconds(int64(c.LastRenewalAgeMS)); {
	case c.Pinged && c.Failed: // the last ping was the failure
	case c.Pinged:
		lines = append(lines, explainLastPing(c)...)
	case c.LastSeq == 0:
		lines = append(lines, fmt.Sprintf("It was registered %s before that, and never renewed.", age))
	default:
		lines = append(lines, fmt.Sprintf("Its last renewal, seq %d, was %s before that.", c.LastSeq, age))
	}
	if c.Cause == "expired" && !c.Pinged {
		lines = append(lines, explainExpiry(c)...)
	}
	if c.Missed > 0 {
		lines = append(lines, fmt.Sprintf("It had skipped %s before.", render.Count(c.Missed, "sequence number")))
	}
	return lines
}

// lateBurialMS is a delay that needs an explanation: a leader that neither stalled
// nor was just elected ends silent leases sooner.
const lateBurialMS = 1000

func explainLastPing(c *wire.Certificate) []string {
	age := max(int64(c.LastRenewalAgeMS), int64(c.At-c.LastRenewedAt))
	lines := []string{fmt.Sprintf("Its last ping was at %s, %s before that, and its TTL was %s.",
		render.Time(c.LastRenewedAt), render.Milliseconds(age), render.Milliseconds(c.TTLMS))}
	if c.Cause == "expired" && age > c.TTLMS+lateBurialMS {
		lines = append(lines, "Time without a leader does not count against the TTL, and a job gets up to 2 minutes of grace after a change of leader or a stall.")
	}
	return lines
}

func explainExpiry(c *wire.Certificate) []string {
	lines := []string{fmt.Sprintf("Its TTL was %s. Node %s, the leader of term %d, ended it %s after the TTL had passed.",
		render.Milliseconds(c.TTLMS), c.Judge, c.Term, render.Milliseconds(int64(c.OverdueMS)))}
	switch {
	case c.JudgeStallMS == 0 && c.OverdueMS > lateBurialMS:
		return append(lines, "The leader had not stalled: a lease gets more time after a change of leader or a restart, while commits are slow, and while it is held.")
	case c.JudgeStallMS == 0:
		return append(lines, "The leader itself had run without a stall in that time.")
	}
	return append(lines, fmt.Sprintf("The leader itself had stalled for %s, which was not counted against the lease.", render.Milliseconds(int64(c.JudgeStallMS))))
}

// maxWhyEvents is how many of the newest events of an id are summed up.
const maxWhyEvents = 100

// endEvents are the ways in which an epoch ends (see kindOfEvent), in the order in which
// they are printed.
var endEvents = []struct{ event, words string }{
	{"expired", "fell silent and expired"},
	{"missed", "missed its ping"},
	{"failed", "failed"},
	{"left", "left"},
	{"evicted", "was evicted"},
	{"replaced", "was taken over by a newer registration"},
}

// explainPast sums up the events of an id, newest first: since when it is held, how
// often it was registered and ended, and how late its expiries were.
func explainPast(past wire.HistoryPage) []string {
	events := slices.Concat(past.Events, past.EarlierEnds)
	var lines []string
	if held := explainHold(events); held != "" {
		lines = append(lines, held)
	}
	ends, epochs := countEvents(events)
	if len(ends) == 0 {
		return lines
	}
	if epochs > 0 && len(past.EarlierEnds) == 0 { // else registrations are older than the kept events
		ends = slices.Insert(ends, 0, "was registered "+render.Times(uint64(epochs)))
	}
	lines = append(lines, fmt.Sprintf("Since %s it %s.", render.Time(events[len(events)-1].At), strings.Join(ends, ", ")))
	if worst := mostOverdueExpiry(events); worst != nil {
		lines = append(lines, fmt.Sprintf("Its most delayed expiry came %s after the TTL had passed, with %s as leader.",
			render.Milliseconds(int64(worst.OverdueMS)), worst.Judge))
	}
	return lines
}

// countEvents says how often the id ended in each way, and returns how often it was
// registered.
func countEvents(events []wire.Event) (ends []string, epochs int) {
	kinds := make(map[string]int)
	for i := range events {
		kinds[kindOfEvent(&events[i])]++
	}
	for _, e := range endEvents {
		if n := kinds[e.event]; n > 0 {
			ends = append(ends, e.words+" "+render.Times(uint64(n)))
		}
	}
	return ends, kinds["registered"] + kinds["replaced"]
}

// kindOfEvent returns the type of an event, but "failed" and "missed" for these ends.
func kindOfEvent(e *wire.Event) string {
	switch c := e.Certificate; {
	case c != nil && c.Failed:
		return "failed"
	case c != nil && render.MissedPing(c):
		return "missed"
	}
	return e.Type
}

// mostOverdueExpiry returns the certificate of the expiry that came latest after its
// TTL, or nil if there were fewer than two expiries.
func mostOverdueExpiry(events []wire.Event) *wire.Certificate {
	var worst *wire.Certificate
	expiries := 0
	for i := range events {
		c := events[i].Certificate
		if c == nil || c.Cause != "expired" || c.WithParent || c.Pinged {
			continue
		}
		expiries++
		if worst == nil || c.OverdueMS > worst.OverdueMS {
			worst = c
		}
	}
	if expiries < 2 {
		return nil
	}
	return worst
}

// explainHold says since when an id is held, or returns "" if it is not held.
func explainHold(events []wire.Event) string {
	i := slices.IndexFunc(events, func(e wire.Event) bool { return e.Type != "updated" && e.Type != "draining" })
	if i < 0 || events[i].Type != "held" {
		return ""
	}
	return "It has been held since " + render.Time(events[i].At) + "."
}
