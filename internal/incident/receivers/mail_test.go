package receivers

import (
	"errors"
	"net"
	"net/textproto"
	"strconv"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/incident/notify"
)

// serveSMTP accepts one connection, and returns its address and then all that the client has sent.
// It offers no STARTTLS, and refuses recipients whose names begin with "nobody", "full" or "grey".
func serveSMTP(t *testing.T) (address string, transcript func() string) {
	t.Helper()
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	done := make(chan string, 1)
	go func() {
		var got []string
		defer func() { done <- strings.Join(got, "\n") }()
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		client := textproto.NewConn(conn)
		for reply := "220 ready"; client.PrintfLine("%s", reply) == nil; {
			line, err := client.ReadLine()
			if err != nil {
				return
			}
			switch got, reply = append(got, line), "250 ok"; {
			case line == "DATA":
				_ = client.PrintfLine("354 send it")
				lines, _ := client.ReadDotLines()
				got = append(got, lines...)
			case line == "QUIT":
				reply = "221 bye"
			case strings.HasPrefix(line, "RCPT TO:<nobody"):
				reply = "550 no such user"
			case strings.HasPrefix(line, "RCPT TO:<full"):
				reply = "452 try later"
			case strings.HasPrefix(line, "RCPT TO:<grey"):
				reply = "450 greylisted"
			}
		}
	}()
	return listener.Addr().String(), func() string { return <-done }
}

func sendMail(t *testing.T, url, to string) error {
	t.Helper()
	m, err := newMailer(url, "rollcall@example.com", "", []string{to})
	if err != nil {
		t.Fatal(err)
	}
	return m.Send(t.Context(), "web-1 died\r\nBcc: eve@example.com", "exit code 7\n.\nRSET")
}

func TestMailKeepsTextAsText(t *testing.T) {
	address, transcript := serveSMTP(t)
	if err := sendMail(t, "smtp+plain://"+address, "ops@example.com"); err != nil {
		t.Fatal(err)
	}
	got := transcript()
	for _, want := range []string{"RCPT TO:<ops@example.com>", "Auto-Submitted: auto-generated", "\nSubject: ", "exit code 7\n.\nRSET"} {
		if !strings.Contains(got, want) {
			t.Errorf("the server did not get %q:\n%s", want, got)
		}
	}
	if strings.Contains(got, "\nBcc:") {
		t.Errorf("the subject has become a header:\n%s", got)
	}
}

func TestMailRefusalHasTheReason(t *testing.T) {
	address, _ := serveSMTP(t)
	if err := sendMail(t, "smtp+plain://"+address, "nobody@example.com"); err == nil || !strings.Contains(err.Error(), "no such user") || errors.As(err, new(*notify.PartialError)) {
		t.Errorf("got %v", err)
	}
}

func TestMailPasswordNeedsTLS(t *testing.T) {
	for _, scheme := range []string{startTLS, implicitTLS} {
		address, transcript := serveSMTP(t)
		err := sendMail(t, scheme+"://ann:hush@"+address, "ops@example.com")
		if got := transcript(); err == nil || strings.Contains(err.Error(), "hush") || strings.Contains(got, "AUTH") || strings.Contains(got, "MAIL FROM") {
			t.Errorf("%s: got %v, and the server got %q", scheme, err, got)
		}
	}
}

func TestARefusedMailboxDoesNotStopTheRest(t *testing.T) {
	address, transcript := serveSMTP(t)
	list, err := Parse([]Spec{{
		{"email", "smtp+plain://" + address},
		{"from", "rollcall@example.com"},
		{"helo", "n1.example.com"},
		{"to", "Ann <nobody@example.com>"},
		{"to", "ops@example.com"},
		{"to", "full@example.com"},
	}})
	if err != nil {
		t.Fatal(err)
	}
	partial, ok := errors.AsType[*notify.PartialError](list[0].SendTest(t.Context(), "n1"))
	if !ok || !strings.Contains(partial.Reason, "refused nobody@example.com, full@example.com: 550") || !strings.Contains(partial.Reason, "no such user") {
		t.Errorf("got %v", partial)
	}
	if got := transcript(); !strings.HasPrefix(got, "EHLO n1.example.com\n") || !strings.Contains(got, "This is a test") {
		t.Errorf("the server got:\n%s", got)
	}
}

func TestAGreylistedRecipientLosesNoMail(t *testing.T) {
	address, transcript := serveSMTP(t)
	m, err := newMailer("smtp+plain://"+address, "rollcall@example.com", "", []string{"ops@example.com", "grey@example.com"})
	if err != nil {
		t.Fatal(err)
	}
	err = m.Send(t.Context(), "web-1 died", "exit code 7")
	if err == nil || errors.As(err, new(*notify.PartialError)) || strings.Contains(transcript(), "DATA") {
		t.Errorf("want a failure that is retried, got %v", err)
	}

	for recipient, since := range m.deferred {
		m.deferred[recipient] = since.Add(-maxGreylisting)
	}
	address, transcript = serveSMTP(t)
	_, port, _ := net.SplitHostPort(address)
	m.port, _ = strconv.Atoi(port)
	err = m.Send(t.Context(), "web-1 died", "exit code 7")
	if !errors.As(err, new(*notify.PartialError)) || !strings.Contains(transcript(), "DATA") {
		t.Errorf("want the others to get the message in the end, got %v", err)
	}
}
