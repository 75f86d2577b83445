package mail

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path"
	"slices"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/spf13/cobra"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/cli/command"
)

// deadLetters is a mailbox whose reader gives up each requeued message at once. A requeue takes 10 ms.
type deadLetters struct {
	dead     []string
	refusals map[string]wire.Code // by letter

	requeued []string
	batches  []int // the size of each discard
}

func newDeadLetters(n int) *deadLetters {
	box := new(deadLetters)
	for i := range n {
		box.dead = append(box.dead, fmt.Sprint("m", i))
	}
	return box
}

func (d *deadLetters) RoundTrip(r *http.Request) (*http.Response, error) {
	var body any
	switch path.Base(r.URL.Path) {
	case "dead":
		body = d.page(r.URL.Query().Get("cursor"))
	case "requeue":
		body = d.requeue(path.Base(path.Dir(r.URL.Path)))
	case "discard":
		var discard wire.Discard
		if err := json.NewDecoder(r.Body).Decode(&discard); err != nil {
			return nil, err
		}
		d.batches = append(d.batches, len(discard.IDs))
		body = wire.Discarded{Discarded: len(discard.IDs)}
	}

	w := httptest.NewRecorder()
	w.Header().Set("Content-Type", wire.TypeJSON)
	if problem, ok := body.(*wire.Problem); ok {
		w.Header().Set("Content-Type", "application/problem+json")
		w.WriteHeader(problem.Status)
	}
	err := json.NewEncoder(w).Encode(body)
	return w.Result(), err
}

func (d *deadLetters) page(cursor string) (page wire.DeadPage) {
	from, _ := strconv.Atoi(cursor)
	to := min(from+wire.MaxLimit, len(d.dead))
	for _, id := range d.dead[from:to] {
		page.Messages = append(page.Messages, wire.Message{ID: id})
	}
	if to < len(d.dead) {
		page.NextCursor = strconv.Itoa(to)
	}
	return page
}

func (d *deadLetters) requeue(id string) any {
	time.Sleep(10 * time.Millisecond)
	if code, refused := d.refusals[id]; refused {
		return wire.NewProblem(code, "refused")
	}

	d.requeued = append(d.requeued, id)
	d.dead = append(d.dead, id)
	return wire.Sent{ID: id}
}

// run runs a command for the mailbox in virtual time, and returns both of its outputs.
func (d *deadLetters) run(t *testing.T, run command.RunFunc) (output string, err error) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		client, openErr := command.NewClient(clientsdk.Config{Transport: d})
		if openErr != nil {
			t.Fatal(openErr)
		}
		defer client.Close()

		var out bytes.Buffer
		cmd := new(cobra.Command)
		cmd.SetContext(t.Context())
		cmd.SetIn(io.MultiReader())
		cmd.SetOut(&out)
		cmd.SetErr(&out)

		err = run(cmd, client, []string{"books"})
		output = out.String()
	})
	return output, err
}

var allLetters = letterSelection{all: true}

func TestRequeueAllEndsWhileAReaderKeepsGivingUp(t *testing.T) {
	box := newDeadLetters(1500)
	want := slices.Clone(box.dead)

	output, err := box.run(t, (&requeueCommand{letterSelection: allLetters}).requeueLetters)
	if err != nil {
		t.Fatal(err)
	}

	if !slices.Equal(box.requeued, want) {
		t.Errorf("got %d requeues, want one for each of %d letters, in their order", len(box.requeued), len(want))
	}
	if got := strings.Count(output, " of 1500 dead letters\n"); got != 7 {
		t.Errorf("got %d lines of progress in 15 s, want 7:\n%s", got, output)
	}
}

func TestRequeueAllSkipsALetterThatHasGone(t *testing.T) {
	box := newDeadLetters(3)
	box.refusals = map[string]wire.Code{"m1": wire.CodeMessageNotFound}

	got, err := box.run(t, (&requeueCommand{letterSelection: allLetters}).requeueLetters)
	if want := "requeued 2 dead letters, and skipped 1 that had gone meanwhile.\n"; err != nil || got != want {
		t.Errorf("got %q and error %v, want %q", got, err, want)
	}
}

func TestRequeueAllLetsNoLetterOvertakeARefusedOne(t *testing.T) {
	box := newDeadLetters(3)
	box.refusals = map[string]wire.Code{"m1": wire.CodeMailboxFull}

	_, err := box.run(t, (&requeueCommand{letterSelection: allLetters}).requeueLetters)
	if want := "stopped after 1 of 3 dead letters"; err == nil || !strings.Contains(err.Error(), want) {
		t.Errorf("got error %v, want %q", err, want)
	}
	if want := []string{"m0"}; !slices.Equal(box.requeued, want) {
		t.Errorf("got requeues %v, want %v", box.requeued, want)
	}
}

func TestDiscardAllSendsBatches(t *testing.T) {
	box := newDeadLetters(1500)

	got, err := box.run(t, (&discardCommand{letterSelection: allLetters}).discardLetters)
	if want := "discarded 1500 dead letters.\n"; err != nil || !strings.HasSuffix(got, want) {
		t.Errorf("got %q and error %v, want %q", got, err, want)
	}
	if want := []int{1000, 500}; !slices.Equal(box.batches, want) {
		t.Errorf("got batches %v, want %v", box.batches, want)
	}
}
