package transport

import "crypto/x509"

// PeerCertificates returns the certificate of each authenticated node that is connected.
func (s *Security) PeerCertificates() map[int32]*x509.Certificate {
	s.mu.Lock()
	defer s.mu.Unlock()

	shown := map[int32]*x509.Certificate{}
	for c := range s.open {
		// A node that has renewed its certificate opens its own connections again, so those have the newest one.
		openedByPeer := c.own == nil
		if c.node != unknownNode && (openedByPeer || shown[c.node] == nil) {
			shown[c.node] = c.state.PeerCertificates[0]
		}
	}
	return shown
}

// Disconnect closes the connections with the nodes whose certificates check rejects. Unlike Renew, it leaves those open
// whose certificates have only expired, because the cluster may depend on them.
func (s *Security) Disconnect(check func(*x509.Certificate) error) {
	var rejected []*securedConn
	s.mu.Lock()
	for c := range s.open {
		if c.node != unknownNode && check(c.state.PeerCertificates[0]) != nil {
			rejected = append(rejected, c)
		}
	}
	s.mu.Unlock()

	for _, c := range rejected {
		_ = c.Close()
	}
}
