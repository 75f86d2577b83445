package receivers

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/base64"
	"errors"
	"fmt"
	"net"
	"net/url"
	"strconv"
	"strings"

	"github.com/wneessen/go-mail"

	"github.com/rollcall/rollcall/internal/webhook"
)

// The schemes of a mail server's URL.
const (
	startTLS    = "smtp"
	implicitTLS = "smtps"
	plainText   = "smtp+plain"

	maxRecipients = 50
)

var mailPorts = map[string]string{startTLS: "587", implicitTLS: "465", plainText: "25"}

// mailer sends each message over a connection of its own.
type mailer struct {
	server *url.URL
	port   int
	from   string
	to     []string
}

func newMailer(address, from string, to []string) (*mailer, error) {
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
	case from == "" || len(to) == 0 || len(to) > maxRecipients:
		return nil, fmt.Errorf("want a sender and 1 to %d recipients, as in from=rollcall@example.com,to=ops@example.com", maxRecipients)
	}
	m := &mailer{server, int(port), from, to}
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
func (m *mailer) Send(ctx context.Context, subject, body string) error {
	err := m.send(ctx, subject, body)
	if err == nil {
		return nil
	}
	password, _ := m.server.User.Password()
	encoded := base64.StdEncoding.EncodeToString
	plain := "\x00" + m.server.User.Username() + "\x00" + password
	return fmt.Errorf("mail to %s: %s", m.Host(), webhook.Redact(err.Error(), password, encoded([]byte(password)), encoded([]byte(plain))))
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
	options := []mail.Option{mail.WithPort(m.port), mail.WithTimeout(attemptTimeout), mail.WithoutRset(), mail.WithDialContextFunc(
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
	err = client.SendWithSMTPClient(session, message)
	_ = client.CloseWithSMTPClient(session) // a message that was accepted must not be sent again
	return err
}
