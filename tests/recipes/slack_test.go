//go:build deploy && linux

package recipes_test

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"regexp"
	"sync"
)

// A slack is a mock of Slack's webhook. Its socket is a file, which a relay on any machine can reach.
type slack struct {
	site   *site
	socket string

	mu       sync.Mutex
	messages []string
}

func (s *site) startSlack(socket string) *slack {
	listener, err := net.Listen("unix", socket)
	check(s, err)

	k := &slack{site: s, socket: socket}
	server := &http.Server{Handler: k, ReadHeaderTimeout: timeout}
	go func() { _ = server.Serve(listener) }() // it ends with Close
	s.Cleanup(func() { check(s, server.Close()) })
	return k
}

func (k *slack) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var message struct{ Text string }
	if err := json.NewDecoder(r.Body).Decode(&message); err != nil {
		http.Error(w, err.Error(), http.StatusBadRequest)
		return
	}

	k.mu.Lock()
	defer k.mu.Unlock()
	k.messages = append(k.messages, message.Text)
}

// expectMessage waits for a message that matches a regular expression. It must be the first since the last call.
// It returns the messages that have followed it.
func (k *slack) expectMessage(says string) []string {
	k.site.Helper()
	var got []string
	poller.Retry(k.site, timeout, func() error {
		k.mu.Lock()
		defer k.mu.Unlock()
		if got, k.messages = k.messages, nil; len(got) == 0 {
			return fmt.Errorf("no message says %q", says)
		}
		return nil
	})

	k.site.step("messages: %q", got)
	if !regexp.MustCompile(says).MatchString(got[0]) {
		k.site.Errorf("want a message that says %q", says)
	}
	return got[1:]
}
