package main

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
)

// whyCommand is rollcall why.
type whyCommand struct {
	connection
	output
	consistency
	watch bool
}

func newWhyCmd() *cobra.Command {
	var c whyCommand
	cmd := &cobra.Command{
		Use:   "why ID",
		Short: "Explain why an id is alive, or why it is not",
		Long: "Explain why an id is alive, or why it is not, and what has happened to it recently. The cluster keeps the reason why a\n" +
			"lease ended for some time (see the setting certificate-age). The exit code is 3 if the cluster does not know the id.\n" +
			"With --watch it goes on until Ctrl-C, and explains again when something happens to the id.",
		Example: "  rollcall why web-1\n  rollcall why web-1 --watch",
		Args:    requireArgs(1, 1, "ID"),
		RunE:    func(cmd *cobra.Command, args []string) error { return c.explainID(cmd, args[0]) },
	}
	c.connection.addFlags(cmd)
	c.output.addFlags(cmd)
	c.consistency.addFlags(cmd)
	cmd.Flags().BoolVar(&c.watch, "watch", false, "go on until Ctrl-C, and explain again after each event of the id")
	return cmd
}

func (c *whyCommand) explainID(cmd *cobra.Command, id string) error {
	r, err := c.openClient()
	if err != nil {
		return err
	}
	defer r.close()
	query := url.Values{}
	c.consistency.addToQuery(query)
	text, header, err := c.fetchText(cmd.Context(), r, id, query)
	if err != nil {
		return err
	}
	warnOfStaleness(cmd.ErrOrStderr(), header)
	if !c.watch {
		return printText(cmd.OutOrStdout(), text)
	}
	revision := answerRevision(header)
	q := clientsdk.WatchQuery{ID: id, After: &revision}
	return newLiveView(cmd, c.wantsJSON()).showUntilInterrupt(r, q, text, func(ctx context.Context, revision uint64) ([]byte, error) {
		query.Set("min_revision", strconv.FormatUint(revision, 10))
		text, _, err := c.fetchText(ctx, r, id, query)
		if clientsdk.IsNotFound(err) { // the cluster has forgotten the id or was founded anew; the id may register again
			return c.unknownText(id), nil
		}
		return text, err
	})
}

// unknownText is printed when the cluster no longer knows the id that is watched.
func (c *whyCommand) unknownText(id string) []byte {
	if c.wantsJSON() {
		return nil // there is no lease to print
	}
	return []byte(printable("The cluster no longer knows "+id+".") + "\n")
}

// fetchText returns the text to print, and the header of the answer.
func (c *whyCommand) fetchText(ctx context.Context, r *clusterClient, id string, query url.Values) (text []byte, header http.Header, err error) {
	body, header, err := r.sendRequest(ctx, clientRequest{path: leasePath(id, ""), query: query})
	if err != nil {
		return nil, nil, err
	}
	if c.wantsJSON() {
		return append(bytes.TrimSpace(body), '\n'), header, nil
	}
	var l wire.Lease
	if err := json.Unmarshal(body, &l); err != nil {
		return nil, nil, fmt.Errorf("decode the answer: %w", err)
	}
	var b bytes.Buffer
	printExplanation(&b, &l, c.fetchEvents(ctx, r, id, query.Get("min_revision")), c.wantsWide())
	return b.Bytes(), header, nil
}

// fetchEvents returns the events of an id, or nil if they cannot be read, for
// example because the token does not allow it: the rest is explained all the same.
func (c *whyCommand) fetchEvents(ctx context.Context, r *clusterClient, id, revision string) []wire.Event {
	query := url.Values{"limit": {strconv.Itoa(maxWhyEvents)}}
	setUnlessEmpty(query, "min_revision", revision)
	page, _, err := requestJSON[wire.HistoryPage](ctx, r, clientRequest{path: leasePath(id, "/history"), query: query})
	if err != nil {
		return nil
	}
	return page.Events
}

// printExplanation explains a lease, or its end if it has ended, and then its past.
func printExplanation(w io.Writer, l *wire.Lease, past []wire.Event, wide bool) {
	lines := explainLease(l, wide)
	if l.Certificate != nil {
		lines = explainEnd(l.Certificate, wide)
	}
	lines = append(lines, explainPast(past)...)
	fmt.Fprintln(w, printable(lines[0]))
	for _, line := range lines[1:] {
		fmt.Fprintln(w, " ", printable(line))
	}
}

func explainLease(l *wire.Lease, wide bool) []string {
	lines := []string{l.ID + " is " + l.State + "."}
	if l.HeldReason != "" {
		lines = append(lines, "Its TTL has passed, but the cluster holds it instead of ending it: "+l.HeldReason+".")
	}
	lines = append(lines,
		fmt.Sprintf("%s was granted at %s with a TTL of %s.", itOrEpoch(l.Epoch, wide), formatTime(l.GrantedAt), formatMilliseconds(l.TTLMS)),
		explainRenewals(l))
	if l.Missed > 0 {
		lines = append(lines, fmt.Sprintf("It skipped %s.", formatCount(l.Missed, "sequence number")))
	}
	if l.Late {
		lines = append(lines, "Its TTL has passed on the node that answered, but only the leader can end it.")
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

func explainRenewals(l *wire.Lease) string {
	if l.Renewals == 0 {
		return "It has not been renewed yet. " + explainDeadline(l, "a renewal")
	}
	return fmt.Sprintf("It was renewed %s, last %s ago with seq %d. %s",
		formatTimes(l.Renewals), formatMilliseconds(sinceRenewal(l)), l.Seq, explainDeadline(l, "another renewal"))
}

func explainDeadline(l *wire.Lease, renewal string) string {
	if l.ExpiresInMS < 0 {
		return "Its TTL passed " + formatMilliseconds(-l.ExpiresInMS) + " ago."
	}
	return fmt.Sprintf("Without %s it ends in %s.", renewal, formatMilliseconds(l.ExpiresInMS))
}

func explainEnd(c *wire.Certificate, wide bool) []string {
	lines := []string{c.ID + " is not alive: " + causeText(c.Cause) + "."}
	lines = append(lines, fmt.Sprintf("%s ended at %s%s.", itOrEpoch(c.Epoch, wide), formatTime(c.At), ifWide(wide, ", revision %d", c.Revision)))
	if c.EvictedBy != "" {
		lines = append(lines, "It was evicted with token "+c.EvictedBy+".")
	}
	if c.LastSeq == 0 {
		lines = append(lines, fmt.Sprintf("It was registered %s before that, and never renewed.", formatMilliseconds(int64(c.LastRenewalAgeMS))))
	} else {
		lines = append(lines, fmt.Sprintf("Its last renewal, seq %d, was %s before that.", c.LastSeq, formatMilliseconds(int64(c.LastRenewalAgeMS))))
	}
	if c.Cause == "expired" {
		lines = append(lines, explainExpiry(c)...)
	}
	if c.Missed > 0 {
		lines = append(lines, fmt.Sprintf("It had skipped %s before.", formatCount(c.Missed, "sequence number")))
	}
	return lines
}

// lateBurialMS is a delay that needs an explanation: a leader that neither stalled
// nor was just elected ends silent leases sooner.
const lateBurialMS = 1000

func explainExpiry(c *wire.Certificate) []string {
	lines := []string{fmt.Sprintf("Its TTL was %s. Node %s, the leader of term %d, ended it %s after the TTL had passed.",
		formatMilliseconds(c.TTLMS), c.Judge, c.Term, formatMilliseconds(int64(c.OverdueMS)))}
	switch {
	case c.JudgeStallMS == 0 && c.OverdueMS > lateBurialMS:
		return append(lines, "The leader had not stalled: a lease gets more time after a change of leader or a restart, while commits are slow, and while it is held.")
	case c.JudgeStallMS == 0:
		return append(lines, "The leader itself had run without a stall in that time.")
	}
	return append(lines, fmt.Sprintf("The leader itself had stalled for %s, which was not counted against the lease.", formatMilliseconds(int64(c.JudgeStallMS))))
}

var causeTexts = map[string]string{
	"expired":  "it fell silent and expired",
	"left":     "it left by itself",
	"evicted":  "an operator evicted it",
	"replaced": "a newer registration of the same id replaced it",
}

// causeText says why a lease ended. A cause that this version does not know, from a
// newer node, is returned as it is.
func causeText(cause string) string { return cmp.Or(causeTexts[cause], cause) }

// maxWhyEvents is how many of the newest events of an id are summed up.
const maxWhyEvents = 100

// endEvents are the events that end an epoch, in the order in which they are
// printed.
var endEvents = []struct{ event, words string }{
	{"expired", "fell silent and expired"},
	{"left", "left"},
	{"evicted", "was evicted"},
	{"replaced", "was taken over by a newer registration"},
}

// explainPast sums up the events of an id, newest first: since when it is held, how
// often it was registered and ended, and how late its expiries were.
func explainPast(events []wire.Event) []string {
	var lines []string
	if held := explainHold(events); held != "" {
		lines = append(lines, held)
	}
	ends, epochs := countEvents(events)
	if len(ends) == 0 {
		return lines
	}
	since := formatTime(events[len(events)-1].At)
	lines = append(lines, fmt.Sprintf("Since %s it was registered %s, %s.", since, formatTimes(uint64(epochs)), strings.Join(ends, ", ")))
	if worst := mostOverdueExpiry(events); worst != nil {
		lines = append(lines, fmt.Sprintf("Its most delayed expiry came %s after the TTL had passed, with %s as leader.",
			formatMilliseconds(int64(worst.OverdueMS)), worst.Judge))
	}
	return lines
}

// countEvents says how often the id ended in each way, and returns how often it was
// registered.
func countEvents(events []wire.Event) (ends []string, epochs int) {
	kinds := make(map[string]int)
	for i := range events {
		kinds[events[i].Type]++
	}
	for _, e := range endEvents {
		if n := kinds[e.event]; n > 0 {
			ends = append(ends, e.words+" "+formatTimes(uint64(n)))
		}
	}
	return ends, kinds["registered"] + kinds["replaced"]
}

// mostOverdueExpiry returns the certificate of the expiry that came latest after its
// TTL, or nil if there were fewer than two expiries.
func mostOverdueExpiry(events []wire.Event) *wire.Certificate {
	var worst *wire.Certificate
	expiries := 0
	for i := range events {
		c := events[i].Certificate
		if c == nil || c.Cause != "expired" {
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
	return "It has been held since " + formatTime(events[i].At) + "."
}
