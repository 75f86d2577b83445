package secret

import (
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"net"
	"testing"
)

func TestCertificateNamesTheHostOfAURL(t *testing.T) {
	names := []string{"https://a.example", " HTTP://B.example:8443/", "https://[2001:db8::5]:1", "https://", "ws://c"}
	leaf := askFor(t, mustParse(t, golden).HTTPConfig(names), "").Leaf
	if got := fmt.Sprint(leaf.DNSNames, leaf.IPAddresses); got != "[localhost a.example b.example] [127.0.0.1 ::1 2001:db8::5 192.0.2.7]" {
		t.Error(got)
	}
}

func TestEachCertificateIsServedWhereItMatches(t *testing.T) {
	derived := mustParse(t, golden).HTTPConfig(nil)
	named := &x509.Certificate{DNSNames: []string{"*.example.com"}}
	addressed := &x509.Certificate{IPAddresses: []net.IP{net.ParseIP("192.0.2.1"), net.IPv6loopback}}
	legacy := &x509.Certificate{Subject: pkix.Name{CommonName: "rc.example.com"}}
	for i, c := range []struct {
		leaf        *x509.Certificate
		name, local string
		own         bool
	}{
		{named, "RC.example.com", "192.0.2.1", true},
		{named, "n1", "192.0.2.1", false},
		{named, "", "192.0.2.1", false},
		{addressed, "n1", "192.0.2.1", false},
		{addressed, "", "192.0.2.1", true},
		{addressed, "", "192.0.2.2", true}, // may be NAT
		{addressed, "", "192.0.2.3", false},
		{addressed, "", "127.0.0.1", false},
		{addressed, "", "::1", true},
		{legacy, "rc.example.com", "192.0.2.1", true},
		{legacy, "", "192.0.2.1", false},
	} {
		own := httpsConfig(func(*tls.ClientHelloInfo) (*tls.Certificate, error) { return &tls.Certificate{Leaf: c.leaf}, nil })
		hello := &tls.ClientHelloInfo{ServerName: c.name, Conn: arrivedConn{local: c.local}}
		if got, err := WithFallback(own, derived, []string{"192.0.2.3:7700"}).GetCertificate(hello); err != nil || (got.Leaf == c.leaf) != c.own {
			t.Errorf("case %d: want own certificate: %v; error: %v", i, c.own, err)
		}
		if got, err := WithFallback(own, nil, nil).GetCertificate(hello); err != nil || got.Leaf != c.leaf {
			t.Errorf("case %d without a secret: %v", i, err)
		}
	}
}
