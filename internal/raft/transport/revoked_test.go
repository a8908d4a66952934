package transport

import (
	"crypto/tls"
	"errors"
	"net"
	"testing"
)

// The node learns of a revocation just after it has accepted the certificate of a new connection.
func TestACertificateIsRevokedWhileItsNodeConnects(t *testing.T) {
	s, revoked := &Security{}, false
	s.Node = func(tls.ConnectionState) (int32, error) {
		if revoked {
			return 0, errors.New("revoked")
		}
		revoked = true
		s.Renew(t.Context())
		return 2, nil
	}
	ours, theirs := net.Pipe()
	defer theirs.Close()
	if _, _, err := (peerCredentials{s}).accept(tls.Server(ours, &tls.Config{}), nil); err == nil || len(s.open) > 0 {
		t.Errorf("error %v, and %d open connections", err, len(s.open))
	}
}
