package receivers

import (
	"net"
	"net/textproto"
	"strings"
	"testing"
)

// serveSMTP accepts one connection, and returns its address and then all that the client has sent.
// It offers no STARTTLS, and refuses recipients whose names begin with "nobody".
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
			}
		}
	}()
	return listener.Addr().String(), func() string { return <-done }
}

func sendMail(t *testing.T, url, to string) error {
	t.Helper()
	m, err := newMailer(url, "rollcall@example.com", []string{to})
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
	if err := sendMail(t, "smtp+plain://"+address, "nobody@example.com"); err == nil || !strings.Contains(err.Error(), "no such user") {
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
