package certs

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"time"

	"github.com/chronik-go/chronik/internal/base/inputs"
)

// ClientAuth says whether clients must show a certificate.
type ClientAuth int

// The values of ClientAuth. A certificate that is shown is always verified.
const (
	NoCertificate ClientAuth = iota
	Requested
	Required
)

var goAuth = [...]tls.ClientAuthType{tls.NoClientCert, tls.VerifyClientCertIfGiven, tls.RequireAndVerifyClientCert}

func (p *Pair) serverConfig(auth ClientAuth) *tls.Config {
	if auth == Requested && p.clients.Equal(x509.NewCertPool()) {
		auth = NoCertificate // a browser would offer any certificate that it has, and be refused
	}
	return &tls.Config{
		MinVersion: tls.VersionTLS12, Certificates: []tls.Certificate{p.Certificate}, ClientAuth: goAuth[auth], ClientCAs: p.clients, Time: p.now,
		DynamicRecordSizingDisabled: true, // answers are large, and clients read them whole
	}
}

// Server returns a configuration for listeners. Each handshake uses the certificates that the store
// has at that moment.
func (s *Store) Server(auth ClientAuth) *tls.Config {
	return &tls.Config{
		MinVersion:         tls.VersionTLS12,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) { return s.Current().server[auth], nil },
	}
}

// PeerServer returns the configuration of a node for connections from its peers, and PeerClient
// that for connections to them. Both sides must have certificates that Peer accepts, unless anyone
// is set.
func (s *Store) PeerServer(names Names, anyone bool) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13,
		GetConfigForClient: func(*tls.ClientHelloInfo) (*tls.Config, error) {
			p := s.Current()
			return &tls.Config{
				MinVersion: tls.VersionTLS13, Certificates: []tls.Certificate{p.Certificate}, ClientAuth: tls.RequireAnyClientCert,
				SessionTicketsDisabled: true, NextProtos: []string{"h2"}, VerifyConnection: s.verifyPeer(names, anyone),
			}, nil
		},
	}
}

// PeerClient is described at PeerServer.
func (s *Store) PeerClient(names Names, anyone bool) *tls.Config {
	return &tls.Config{
		MinVersion: tls.VersionTLS13, NextProtos: []string{"h2"},
		GetClientCertificate: func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return &s.Current().Certificate, nil },
		// Peers are identified by the node's id in their certificates, and may change their addresses.
		// VerifyConnection verifies everything else, with the current CAs.
		InsecureSkipVerify: true, VerifyConnection: s.verifyPeer(names, anyone),
	}
}

func (s *Store) verifyPeer(names Names, anyone bool) func(tls.ConnectionState) error {
	return func(cs tls.ConnectionState) error {
		if anyone {
			return nil
		}
		_, err := s.Peer(names, cs)
		return err
	}
}

// Peer verifies the certificate that a peer has shown, and returns the id of the node that it
// belongs to.
func (s *Store) Peer(names Names, cs tls.ConnectionState) (int32, error) {
	if len(cs.PeerCertificates) == 0 {
		return 0, errors.New("the peer presented no certificate")
	}
	if err := verify(s.Current().peers, cs.PeerCertificates[0], cs.PeerCertificates[1:], s.use.Now()); err != nil {
		return 0, Explain(err)
	}
	shown, now := cs.PeerCertificates[0], s.Current()
	if err := now.revoked.check(shown); err != nil {
		return 0, err
	}
	// Two clusters with one CA must not accept each other's nodes. A certificate without a cluster name is valid in
	// every cluster, so that a running cluster can switch to certificates with the name node by node.
	if own, other := clusterOf(now.Leaf()), clusterOf(shown); own != "" && other != "" && own != other {
		return 0, fmt.Errorf("the certificate of %q is for the cluster %s, and this node belongs to the cluster %s", shown.Subject.CommonName, other, own)
	}
	return names.Node(shown)
}

// verify checks that one of the roots has issued a certificate, directly or through the
// certificates of chain.
func verify(roots *x509.CertPool, c *x509.Certificate, chain []*x509.Certificate, now time.Time) error {
	between := x509.NewCertPool()
	for _, i := range chain {
		between.AddCert(i)
	}
	_, err := c.Verify(x509.VerifyOptions{Roots: roots, Intermediates: between, CurrentTime: now, KeyUsages: []x509.ExtKeyUsage{x509.ExtKeyUsageAny}})
	return err
}

// badRecord is the error that Go reports when OpenSSL rejects a handshake, because OpenSSL does not encrypt its alert
// although TLS 1.3 requires that.
const badRecord = "tls: bad record MAC"

// Explain adds a suggested action to the error of a TLS handshake.
func Explain(err error) error {
	var invalid x509.CertificateInvalidError
	var unknown x509.UnknownAuthorityError
	var alert *net.OpError
	var header tls.RecordHeaderError
	switch {
	case errors.As(err, &invalid) && invalid.Reason == x509.Expired:
		return fmt.Errorf("the certificate of %q is valid from %s to %s only: renew it, or set this machine's clock: %w",
			invalid.Cert.Subject.CommonName, day(invalid.Cert.NotBefore), day(invalid.Cert.NotAfter), err)
	case errors.As(err, &unknown):
		issuer := ""
		if unknown.Cert != nil {
			issuer = fmt.Sprintf(", which %q has issued,", unknown.Cert.Issuer.CommonName)
		}
		return fmt.Errorf("the certificate%s is not signed by any CA in %s (for clients: in --client-ca, if it is set): %w", issuer, CAFile, err)
	case errors.As(err, &alert) && (alert.Op == "remote error" || alert.Err.Error() == badRecord):
		return fmt.Errorf("the other side refused this node's certificate or protocol; "+
			"its log says why (does it trust the issuer of %s, and is the host that it connects to among the names in it?): %w",
			NodeFile, err)
	case errors.As(err, &header):
		return fmt.Errorf("the other side does not speak TLS: %w", err)
	}
	return err
}

func day(t time.Time) string { return t.UTC().Format(time.DateTime) }

// Client returns the configuration of a client that trusts ca.crt in dir. The client shows
// client.crt if that is there, otherwise node.crt, otherwise no certificate.
func Client(dir string) (*tls.Config, error) {
	ca, err := inputs.ReadSettings(filepath.Join(dir, CAFile))
	if err != nil {
		return nil, err
	}
	authorities, err := parseCertificates(ca)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", filepath.Join(dir, CAFile), err)
	}
	c := &tls.Config{MinVersion: tls.VersionTLS12, RootCAs: x509.NewCertPool()}
	for _, a := range authorities {
		c.RootCAs.AddCert(a)
	}
	for _, base := range []string{"client", "node"} {
		pair, err := readKeyPair(filepath.Join(dir, base+".crt"), filepath.Join(dir, base+".key"))
		if errors.Is(err, os.ErrNotExist) {
			continue
		}
		if err != nil {
			return nil, err
		}
		c.Certificates = []tls.Certificate{pair}
		break
	}
	return c, nil
}
