package receivers

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/textproto"
	"net/url"
	"strconv"
	"strings"
	"time"

	"github.com/wneessen/go-mail"
	"github.com/wneessen/go-mail/smtp"

	"github.com/rollcall/rollcall/internal/incident/notify"
	"github.com/rollcall/rollcall/internal/lib/lazyregexp"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/internal/webhook"
)

// The schemes of a mail server's URL.
const (
	startTLS    = "smtp"
	implicitTLS = "smtps"
	plainText   = "smtp+plain"

	maxRecipients = 50
	maxRefused    = 120 // bytes of the addresses in an error
	mailboxFull   = 452 // the reply is temporary, but that can last for days

	maxGreylisting = 10 * time.Minute
)

var mailPorts = map[string]string{startTLS: "587", implicitTLS: "465", plainText: "25"}

var validHelo = lazyregexp.New(`^([\w.-]{0,253}|\[[\w.:]{1,50}\])$`)

// mailer sends each message over a connection of its own.
type mailer struct {
	server *url.URL
	port   int
	from   string
	to     []string
	helo   string // the name in the greeting; empty for the host's

	deferred map[string]time.Time // since when the server has put off a recipient
}

func newMailer(address, from, helo string, to []string) (*mailer, error) {
	text, err := webhook.ReadURL(address)
	if err != nil {
		return nil, err
	}
	server, err := url.Parse(text)
	if err != nil || mailPorts[server.Scheme] == "" || server.Hostname() == "" || strings.Trim(server.Path, "/")+server.RawQuery+server.Fragment != "" {
		return nil, errors.New("want a URL such as smtp://USER:PASSWORD@HOST:587, with smtps for implicit TLS or smtp+plain for none, or @FILE with such a URL; " +
			"percent-encode punctuation in the password")
	}
	port, err := strconv.ParseUint(cmp.Or(server.Port(), mailPorts[server.Scheme]), 10, 16)
	switch {
	case err != nil || port == 0:
		return nil, errors.New("want a port from 1 to 65535")
	case server.Scheme == plainText && server.User != nil:
		return nil, errors.New("smtp+plain would send the password unencrypted: use smtp or smtps")
	case !validHelo().MatchString(helo):
		return nil, errors.New("helo: want a host name such as rollcall.example.com, or an address such as [192.0.2.1]")
	case from == "" || len(to) == 0 || len(to) > maxRecipients:
		return nil, fmt.Errorf("want a sender and 1 to %d recipients, as in from=rollcall@example.com,to=ops@example.com", maxRecipients)
	}
	m := &mailer{server, int(port), from, to, helo, map[string]time.Time{}}
	_, err = m.newMessage()
	return m, err
}

func (m *mailer) Host() string { return m.server.Host }

func (m *mailer) newMessage() (*mail.Msg, error) {
	message := mail.NewMsg(mail.WithNoDefaultUserAgent())
	message.SetGenHeader("Auto-Submitted", "auto-generated") // no out-of-office replies
	return message, errors.Join(message.From(m.from), message.To(m.to...))
}

// Send makes one attempt. Its errors have the server's response, without the password.
//
// It returns a *notify.PartialError if the server takes the message for some recipients only.
func (m *mailer) Send(ctx context.Context, subject, body string) error {
	err := m.send(ctx, subject, body)
	if _, partial := errors.AsType[*notify.PartialError](err); partial || err == nil {
		return err
	}
	return fmt.Errorf("mail to %s: %s", m.Host(), m.redact(err))
}

func (m *mailer) redact(err error) string {
	password, _ := m.server.User.Password()
	encoded := base64.StdEncoding.EncodeToString
	plain := "\x00" + m.server.User.Username() + "\x00" + password
	return webhook.Redact(err.Error(), password, encoded([]byte(password)), encoded([]byte(plain)))
}

func (m *mailer) send(ctx context.Context, subject, body string) error {
	message, err := m.newMessage()
	if err != nil {
		return err
	}
	message.Subject(subject)
	message.SetBodyString(mail.TypeTextPlain, body)

	// The library ignores ctx once it has connected, leaves the connection open after some errors, and
	// cannot dial an IPv6 address.
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	options := []mail.Option{mail.WithPort(m.port), mail.WithTimeout(attemptTimeout), mail.WithDialContextFunc(
		func(dialing context.Context, network, _ string) (net.Conn, error) {
			conn, err := new(net.Dialer).DialContext(dialing, network, net.JoinHostPort(m.server.Hostname(), strconv.Itoa(m.port)))
			if err != nil {
				return nil, err
			}
			context.AfterFunc(ctx, func() { conn.Close() })
			if m.server.Scheme == implicitTLS {
				return tls.Client(conn, &tls.Config{ServerName: m.server.Hostname()}), nil
			}
			return conn, nil
		})}
	if m.server.Scheme != startTLS {
		options = append(options, mail.WithTLSPolicy(mail.NoTLS))
	}
	if m.helo != "" {
		options = append(options, mail.WithHELO(m.helo))
	}
	if user := m.server.User; user != nil {
		password, _ := user.Password()
		options = append(options, mail.WithUsername(user.Username()), mail.WithPassword(password),
			mail.WithOpportunisticSMTPAuth(mail.SMTPAuthPlain, mail.SMTPAuthLogin))
	}
	client, err := mail.NewClient(m.server.Hostname(), options...)
	if err != nil {
		return err
	}
	session, err := client.DialToSMTPClientWithContext(ctx)
	if err != nil {
		return err
	}
	err = m.submit(session, message)
	_ = client.CloseWithSMTPClient(session) // a message that was accepted must not be sent again
	return err
}

// waitsFor reports whether a refusal may be greylisting, for which the other recipients wait.
func (m *mailer) waitsFor(address string, code int) bool {
	if code >= 500 || code == mailboxFull {
		return false
	}
	if m.deferred[address].IsZero() {
		m.deferred[address] = time.Now()
	}
	return time.Since(m.deferred[address]) < maxGreylisting
}

// submit sends a message to the recipients that the server accepts. The library would give up if it refuses one.
func (m *mailer) submit(session *smtp.Client, message *mail.Msg) error {
	from, _ := message.GetSender(false) // newMessage has checked the addresses
	to, _ := message.GetRecipients()
	if err := session.Mail(from); err != nil {
		return fmt.Errorf("refused the sender %s: %w", from, err)
	}
	var refused []string
	var reason error // of the first refusal
	for _, address := range to {
		err := session.Rcpt(address)
		if reply, ok := errors.AsType[*textproto.Error](err); ok && !m.waitsFor(address, reply.Code) {
			refused, reason = append(refused, strings.Trim(address, "<>")), cmp.Or(reason, err)
		} else if err != nil { // greylisting passes, so all get the message at a later attempt
			return fmt.Errorf("recipient %s: %w", address, err)
		} else {
			delete(m.deferred, address)
		}
	}
	names := words.Line(strings.Join(refused, ", "), maxRefused)
	if len(refused) == len(to) {
		return fmt.Errorf("refused %s: %w", names, reason)
	}
	data, err := session.Data()
	if err == nil {
		_, err = message.WriteTo(data)
	}
	if err == nil {
		err = data.Close()
	}
	if err != nil || reason == nil {
		return err
	}
	return &notify.PartialError{Reason: fmt.Sprintf("%s refused %s: %s", m.Host(), names, m.redact(reason))}
}
