package node

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"maps"
	"net"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/certs"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/raft/transport"
)

// certificates has the node's certificates. Without any, stores is empty.
type certificates struct {
	stores map[string]*certs.Store // by directory
	rules  certs.Rules
	peers  *transport.Security // nil if the connections between nodes are in plaintext
	// revoked has the cluster's revocations. caughtUp is set once those include all from before the node's start.
	revoked  revocations
	caughtUp atomic.Bool
}

// certificateUses returns the node's certificate directories, each with the purposes for which the node needs it.
func certificateUses(cfg *config.Node) map[string]certs.Use {
	uses := map[string]certs.Use{}
	if cfg.CertsDir != "" {
		peers := cfg.RaftAddr != "" && cfg.PeerSecurity() != config.PeerTLSOff
		uses[cfg.CertsDir] = certs.Use{Peers: peers, ClientCA: cfg.ClientCA}
	}
	for _, l := range cfg.Listeners() {
		if l.CertsDir == "" {
			continue
		}
		use := uses[l.CertsDir]
		use.Clients = use.Clients || l.ClientAuth != config.ClientAuthNone
		if sameDir(l.CertsDir, cfg.CertsDir) {
			use.ClientCA = cfg.ClientCA
		}
		uses[l.CertsDir] = use
	}
	return uses
}

// sameDir reports whether two paths lead to one directory that exists.
func sameDir(a, b string) bool {
	first, errA := os.Stat(a)
	second, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(first, second)
}

func (n *Node) readCertificateNames() (err error) {
	if n.certs.rules, err = certs.ParseRules(n.cfg.CertificateNames); err != nil {
		return fmt.Errorf("--certificate-names: %w", err)
	}
	return nil
}

// readCertificates loads all certificate directories, and returns their errors joined.
func (n *Node) readCertificates() error {
	n.certs.stores = map[string]*certs.Store{}
	uses := certificateUses(n.cfg)
	var errs []error
	for _, dir := range slices.Sorted(maps.Keys(uses)) {
		use := uses[dir]
		use.Now = n.credentialTime
		if s, err := certs.Open(dir, use, n.log); err != nil {
			errs = append(errs, fmt.Errorf("certificates: %w", err))
		} else {
			n.certs.stores[dir] = s
		}
	}
	return errors.Join(errs...)
}

// checkOwnCertificate returns an error if peers would not accept the certificate for this node id. Without
// --raft-addr no other node can join, so any certificate will do.
func (n *Node) checkOwnCertificate(id int32) error {
	s := n.certs.stores[n.cfg.CertsDir]
	if s == nil || n.cfg.PeerSecurity() == config.PeerTLSOff || n.cfg.RaftAddr == "" {
		return nil
	}
	switch named, err := peerNames(n.cfg).Node(s.Current().Leaf()); {
	case err != nil:
		return fmt.Errorf("certificates: %w", err)
	case named != id:
		return fmt.Errorf("certificates: %s has the certificate of node %d, and this is node %d: each node needs its "+
			"own --certs-dir", n.cfg.CertsDir, named, id)
	}
	return nil
}

func peerNames(cfg *config.Node) certs.Names {
	names := certs.Names{}
	for _, p := range cfg.PeerNames {
		names[p.Addr] = p.ID
	}
	return names
}

// openCertificates puts the certificates to use, and watches their files.
func (n *Node) openCertificates() error {
	if err := n.checkOwnCertificate(n.cfg.ID()); err != nil {
		return err
	}
	c := &n.certs
	if n.cfg.PeerSecurity() != config.PeerTLSOff {
		n.securePeers(c.stores[n.cfg.CertsDir])
	}
	for dir, s := range c.stores {
		metrics{n.reg, "certificate", map[string]string{"dir": dir}}.gauge("expiry_timestamp_seconds",
			"Expiry time of the node's TLS certificate, or of a CA in its chain if that is earlier.",
			func() float64 { return float64(s.Current().Chain.At.Unix()) })
		s.OnChange(func() {
			n.audit.Changed("the node's certificates were changed", "dir", dir, "expires", s.Current().Expires)
			n.warnOfAddresses()
			select {
			case <-n.ready: // the list of revoked certificates may have changed
				n.kafka.server.CheckCertificates()
			default:
			}
		})
		n.wg.Go(func() { s.Watch(n.ctx) })
	}
	n.reg.MustRegister(&fileExpiries{n: n, fixed: fixedExpiries(n.cfg)})
	n.warnOfAddresses()
	return nil
}

// ReloadCertificates reads the node's certificates again, if they have changed. The node does that
// every minute anyway.
func (n *Node) ReloadCertificates() {
	for _, s := range n.certs.stores {
		s.Check()
	}
}

// unnamedHosts returns the listeners whose certificates lack their advertised hosts.
func (n *Node) unnamedHosts() (listeners []config.Listener) {
	for _, l := range n.cfg.Listeners() {
		s := n.certs.stores[l.CertsDir]
		if l.Protocol.TLS() && s != nil && s.Current().Leaf().VerifyHostname(l.Host) != nil {
			listeners = append(listeners, l)
		}
	}
	return listeners
}

// inspectHosts returns an error for each of unnamedHosts. A start only warns of them, because clients can turn hostname
// verification off, and a node that has served such clients must start again.
func (n *Node) inspectHosts() error {
	var errs []error
	for _, l := range n.unnamedHosts() {
		errs = append(errs, fmt.Errorf("the certificate in %s lacks the advertised host %s of the listener %s, so clients will reject it: "+
			"issue one with that host (chronik cert node ID HOST), or advertise a host that it has", l.CertsDir, l.Host, l.Name))
	}
	return errors.Join(errs...)
}

// warnOfAddresses warns of unnamedHosts.
func (n *Node) warnOfAddresses() {
	for _, l := range n.unnamedHosts() {
		n.log.Warn("clients will reject the certificate, because it does not match the advertised host name",
			"listener", l.Name, "host", l.Host, "dir", l.CertsDir)
	}
}

// securePeers prepares TLS between nodes.
func (n *Node) securePeers(s *certs.Store) {
	names := peerNames(n.cfg)
	optional := n.cfg.PeerSecurity() == config.PeerTLSOptional
	n.certs.peers = &transport.Security{
		Server: s.PeerServer(names, optional), Client: s.PeerClient(names, optional), Optional: optional,
		Node: func(cs tls.ConnectionState) (int32, error) {
			id, err := s.Peer(names, cs)
			if err != nil {
				return 0, err
			}
			return id, n.certs.revoked.check(cs.PeerCertificates[0])
		},
		Refused: func(remote net.Addr, accepted bool, why error) {
			if accepted {
				n.log.Debug("accepted a peer without a valid certificate (--peer-tls=optional)", "remote", remote, "reason", why)
				return
			}
			n.refusedCertificate(remote, peerListener, n.certs.explain(why))
		},
	}
	s.OnChange(func() { n.certs.peers.Renew(n.ctx) })
	metrics{reg: n.reg, subsystem: "peer"}.gauge("unverified_connections",
		"Open peer connections that are unencrypted, or whose peer presented no valid certificate.",
		func() float64 { return float64(n.certs.peers.Unverified()) })
}

// peerListener is the audit log's name for the peer port.
const peerListener = "peer"

// refusedCertificate logs a client or a node that has shown no certificate, or one that was
// refused.
func (n *Node) refusedCertificate(remote net.Addr, listener string, why error) {
	n.audit.LoginRefused(auth.Attempt{Host: auth.HostOf(remote), Resource: auth.OfListener, Name: listener}, why.Error())
}

// listenerTLS returns the configuration of TLS for a listener, nil if it has none.
func (n *Node) listenerTLS(l config.Listener) *tls.Config {
	if !l.Protocol.TLS() {
		return nil
	}
	return n.certs.stores[l.CertsDir].Server(certs.ClientAuth(slices.Index([]string{config.ClientAuthNone,
		config.ClientAuthRequested, config.ClientAuthRequired}, l.ClientAuth)))
}

// expired returns a line for each certificate of this node that has expired.
func (c *certificates) expired() (lines string) {
	for _, dir := range slices.Sorted(maps.Keys(c.stores)) {
		p := c.stores[dir].Current()
		switch {
		case p.Expired():
			lines += fmt.Sprintf("the node's certificate in %s has expired on %s: renew it (chronik cert node)\n", dir, p.Expires.UTC().Format(time.DateTime))
		case p.ChainExpired():
			lines += fmt.Sprintf("a CA of the node's certificate in %s has expired on %s: rotate the CA\n", dir, p.Chain.At.UTC().Format(time.DateTime))
		}
	}
	return lines
}

// explain adds a suggested action to an error of a TLS handshake.
func (c *certificates) explain(err error) error {
	if expired := c.expired(); expired != "" {
		return fmt.Errorf("%s: %w", strings.ReplaceAll(strings.TrimSpace(expired), "\n", "; "), err)
	}
	return certs.Explain(err)
}

// servesNobody returns an error if every client refuses this node, because the certificates of all
// its listeners have expired.
func (n *Node) servesNobody() error {
	for _, l := range n.cfg.Listeners() {
		if s := n.certs.stores[l.CertsDir]; !l.Protocol.TLS() || s == nil || !s.Current().Expired() {
			return nil
		}
	}
	return errors.New(strings.TrimSpace(n.certs.expired()))
}

// clientName returns the name of a client with a certificate.
func (c *certificates) clientName(shown *x509.Certificate) (string, error) {
	if err := c.revoked.check(shown); err != nil {
		return "", err
	}
	for _, s := range c.stores {
		if err := s.Revoked(shown); err != nil {
			return "", err
		}
	}
	subject, err := certs.Subject(shown.RawSubject)
	if err != nil {
		return "", err
	}
	return c.rules.Name(subject)
}
