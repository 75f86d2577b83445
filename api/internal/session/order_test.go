package session

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"testing"

	"github.com/rollcall/rollcall/api/internal/backend"
	"github.com/rollcall/rollcall/api/internal/backend/backendtest"
	"github.com/rollcall/rollcall/registry"
	"github.com/rollcall/rollcall/registry/mail"
)

// applyingNode applies each command to its replica, and then calls afterCommand.
type applyingNode struct {
	*backendtest.Node
	afterCommand func()
}

func (n applyingNode) Do(ctx context.Context, cmd registry.Command, opts backend.CommitOptions) (registry.Result, error) {
	if opts.OnQueued != nil {
		opts.OnQueued()
	}
	defer n.afterCommand()
	return n.Commit(ctx, cmd)
}

// TestPushesFollowTheResponse completes a request in the middle of a write: the writer has taken
// the pending responses, but has not added the pushes yet.
func TestPushesFollowTheResponse(t *testing.T) {
	const (
		register      = `{"op":"register","rid":1,"id":"a"}`
		registrations = `{"op":"registrations","rid":1,"leases":[{"id":"a"}]}`
		join          = `{"op":"join","rid":1,"id":"a","owner":"ann","rooms":[]}`
		watch         = `{"op":"watch","rid":1}`
	)
	for _, test := range []struct {
		name    string
		request string
		then    func(*backendtest.Node) // runs between the command and its response
		push    string
	}{
		{"register, message", register, sendToA, "message"},
		{"register, lost", register, replaceA, "lost"},
		{"registrations, message", registrations, sendToA, "message"},
		{"registrations, lost", registrations, replaceA, "lost"},
		{"join, message", join, sendToA, "message"},
		{"join, lost", join, replaceA, "lost"},
		{"watch, snapshot", watch, nil, "event"},
	} {
		t.Run(test.name, func(t *testing.T) {
			node := newLatestNode()
			s := newServer(t, applyingNode{node, func() { test.then(node) }})

			got := requestDuringWrite(t, s, test.request)
			if want := []string{"ok", test.push}; !slices.Equal(got, want) {
				t.Errorf("got the frames %q, want %q", got, want)
			}
		})
	}
}

func TestMailFollowsTheRenewalOnANewSession(t *testing.T) {
	for op, request := range map[string]string{
		"heartbeat":  `{"op":"heartbeat","rid":1,"id":"a","epoch":%d,"seq":1}`,
		"heartbeats": `{"op":"heartbeats","rid":1,"beats":[[%d,1]]}`,
	} {
		t.Run(op, func(t *testing.T) {
			node := newLatestNode()
			replaceA(node)
			epoch := node.Revision()
			sendToA(node)

			got := requestDuringWrite(t, newServer(t, node), fmt.Sprintf(request, epoch))
			if want := []string{"ok", "message"}; !slices.Equal(got, want) {
				t.Errorf("got the frames %q, want %q", got, want)
			}
		})
	}
}

func newLatestNode() *backendtest.Node {
	n := backendtest.New(0)
	return n
}

func sendToA(n *backendtest.Node) {
	n.Apply(&registry.Send{NS: "default", ID: "a", Message: mail.MessageID{1}, TTL: 60_000})
}

func replaceA(n *backendtest.Node) {
	n.Apply(&registry.Grant{NS: "default", ID: "a", TTL: 10_000})
}

// requestDuringWrite opens a session whose request completes during the write of a ping, which
// also gives the watches their tick. It returns the ops of that write and of the next one.
func requestDuringWrite(t *testing.T, s *Server, request string) []string {
	t.Helper()
	c := newSession(s, jsonFrames)
	defer c.releaseAll()
	w := &c.writer

	w.keepAlive(c.openedAt)
	first, _ := w.takePending()
	if reason := c.handleFrame(frameText, []byte(request)); reason != nil {
		t.Fatal(reason)
	}
	c.workers.Wait()
	w.appendPushed(&first)

	w.handleWakeups(c.wakeups.Swap(writerRuns))
	w.runTasks()
	second, _ := w.takePending()
	w.appendPushed(&second)

	return opsOf(slices.Concat(first.frames, second.frames))
}

var opMember = regexp.MustCompile(`"op":"(\w+)"`)

// opsOf returns the op of each JSON frame.
func opsOf(frames []byte) (ops []string) {
	for _, match := range opMember.FindAllSubmatch(frames, -1) {
		ops = append(ops, string(match[1]))
	}
	return ops
}
