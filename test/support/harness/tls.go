package harness

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/chronik-go/chronik/internal/auth/certs"
)

// TLS has the certificates of a cluster, and the addresses at which clients log in over TLS.
type TLS struct {
	// CA is a file with the certificates of the authorities that clients and nodes trust.
	CA string
	// Addrs are the addresses of the nodes' SASL_SSL listeners.
	Addrs []string

	dir     string
	nodes   int
	issuers []*certs.Authority
	issued  int // how often Issue was called
}

// CertificatesValid is how long the certificates are valid.
const CertificatesValid = 30 * 24 * time.Hour

// NewTLS makes two authorities, and certificates for the nodes 1 to n, in directories below dir.
func NewTLS(dir string, n int) (*TLS, error) {
	t := &TLS{dir: dir, CA: filepath.Join(dir, certs.CAFile), nodes: n}
	for _, name := range []string{"First", "Second"} {
		p, err := certs.NewAuthority(name, CertificatesValid)
		if err != nil {
			return nil, err
		}
		issuer, err := certs.ReadAuthority(p)
		if err != nil {
			return nil, err
		}
		t.issuers = append(t.issuers, issuer)
	}
	if err := t.Issue(); err != nil {
		return nil, err
	}
	return t, os.WriteFile(t.CA, t.trusted(), 0o644)
}

func (t *TLS) trusted() (all []byte) {
	for _, a := range t.issuers {
		all = append(all, a.PEM()...)
	}
	return all
}

// NodeDir returns the directory with the certificate of a node.
func (t *TLS) NodeDir(id int) string { return filepath.Join(t.dir, fmt.Sprintf("node-%d", id)) }

// Issuer returns the authority that has issued the newest certificates.
func (t *TLS) Issuer() *certs.Authority { return t.issuers[t.issued%len(t.issuers)] }

// Issue replaces the certificates of all nodes by those of the other authority.
func (t *TLS) Issue() error {
	t.issued++
	for id := 1; id <= t.nodes; id++ {
		p, err := t.Issuer().Node(int32(id), []string{"127.0.0.1"}, CertificatesValid)
		if err != nil {
			return err
		}
		if err := certs.Replace(t.NodeDir(id), "node", p, t.trusted()); err != nil {
			return err
		}
	}
	return nil
}

// ClientConfig returns the config of a client that trusts only the issuer of the newest certificates.
func (t *TLS) ClientConfig() *tls.Config {
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(t.Issuer().PEM())
	return &tls.Config{RootCAs: roots}
}

// NoAuthorizer is the flag with which a new cluster that authenticates clients leaves ACLs off, until a test sets a mode.
const NoAuthorizer = "--kafka-config=authorizer.class.name="

// Secure creates certificates below dir and sets c.TLS. From their next start on, the nodes encrypt the connections
// between them, have an additional SASL_SSL listener, and get the flags.
func (c *Cluster) Secure(dir string, flags ...string) error {
	t, err := NewTLS(dir, len(c.Nodes))
	if err != nil {
		return err
	}
	t.Addrs, err = FreeAddrs(len(c.Nodes))
	if err != nil {
		return err
	}

	c.TLS = t
	for i, n := range c.Nodes {
		n.added = append(n.added, "--certs-dir", t.NodeDir(n.ID), "--kafka-addr", "sasl_ssl://"+t.Addrs[i])
		n.added = append(n.added, NoAuthorizer)
		n.added = append(n.added, flags...)
	}
	return nil
}
