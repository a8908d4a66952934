package certs

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/chronik-go/chronik/internal/base/inputs"
)

// Files of a directory of certificates.
const (
	CAFile   = "ca.crt"
	NodeFile = "node.crt"
	KeyFile  = "node.key"
)

// checkInterval is how often a Store looks for changed files. The Store polls, because change notifications get lost on
// mounted files.
const checkInterval = time.Minute

const (
	// renewBefore is how long before its expiry a certificate is warned about, and warnAgain the
	// time between two warnings.
	renewBefore = 14 * 24 * time.Hour
	warnAgain   = 24 * time.Hour
)

// Pair is one version of a node's TLS files: its own certificate, and the CAs that it accepts.
type Pair struct {
	Certificate tls.Certificate
	// peers and clients have the CAs that verify other nodes and clients. They are never nil, which would stand for the
	// CAs of the operating system.
	peers, clients *x509.CertPool
	// Expires is when the node's certificate becomes invalid.
	Expires time.Time
	// Chain is the first expiry among the node's certificate and its issuers.
	Chain Expiry
	// Trusted has the TrustExpiry of each CA file, by its path. It must not be changed.
	Trusted map[string]Expiry
	now     func() time.Time
	revoked fileRevocations
	// server is the TLS configuration for client connections, by ClientAuth. It is shared by all handshakes, so that
	// clients can resume their sessions.
	server [3]*tls.Config
}

// Leaf is the node's own certificate.
func (p *Pair) Leaf() *x509.Certificate { return p.Certificate.Leaf }

// Use says what a directory's certificates are needed for. With the zero value the node only shows its
// certificate to clients: any CA may have issued it, and CAFile may be missing.
type Use struct {
	// Peers says that other nodes verify the certificate, so CAFile must have its issuer.
	Peers bool
	// Clients says that a listener verifies clients' certificates, and needs CAs for that.
	Clients bool
	// ClientCA is the path of a file with the CAs for clients. If it is empty, CAFile has them.
	ClientCA string
	// Now returns the time at which certificates must be valid. Nil stands for the machine's clock.
	Now func() time.Time
}

// contents has the contents of a Store's files by their paths. A missing file has no entry.
type contents map[string][]byte

// Store has the certificates of a directory. It is safe for concurrent use.
type Store struct {
	dir     string
	use     Use
	log     *slog.Logger
	current atomic.Pointer[Pair]

	mu      sync.Mutex
	read    contents  // the file contents from which the current Pair was made
	warned  time.Time // when the expiry of the certificate in use was last warned about
	changes []func()
}

// Open reads the certificates of a directory. The error says which file can't be used, and why.
func Open(dir string, use Use, log *slog.Logger) (*Store, error) {
	if use.Now == nil {
		use.Now = time.Now
	}
	s := &Store{dir: dir, use: use, log: log}
	files, err := s.files()
	if err != nil {
		return nil, err
	}
	p, err := s.parse(files)
	if err != nil {
		return nil, err
	}
	s.read = files
	s.current.Store(p)
	s.warn(p)
	return s, nil
}

// Current returns the Pair in use.
func (s *Store) Current() *Pair { return s.current.Load() }

// OnChange registers fn to be called after the certificates have changed. OnChange must be called before Watch and
// Reload.
func (s *Store) OnChange(fn func()) { s.changes = append(s.changes, fn) }

func (s *Store) path(name string) string { return filepath.Join(s.dir, name) }

func (s *Store) files() (contents, error) {
	const makeThem = "chronik cert ca and chronik cert node make the files"
	files := contents{}
	for _, f := range []struct {
		path   string
		needed bool
		hint   string
	}{
		{s.path(NodeFile), true, makeThem},
		{s.path(KeyFile), true, makeThem},
		{s.path(CAFile), s.use.Peers || s.use.Clients && s.use.ClientCA == "",
			"it holds the CA certificates for other nodes and clients; a listener with sasl_ssl:// or client-auth=none needs none"},
		{s.path(RevokedFile), false, ""},
		{s.use.ClientCA, true, "--client-ca names it"},
	} {
		if f.path == "" {
			continue
		}
		switch text, err := inputs.ReadSettings(f.path); {
		case err == nil:
			files[f.path] = text
		case !errors.Is(err, os.ErrNotExist):
			return nil, err
		case f.needed:
			return nil, fmt.Errorf("%w (%s)", err, f.hint)
		}
	}
	return files, nil
}

// pool returns the certificates of a file, none if it is missing. With authoritiesOnly it refuses a
// certificate that can't issue others. Otherwise such a certificate is trusted directly.
func (c contents) pool(path string, authoritiesOnly bool) (*x509.CertPool, error) {
	pool := x509.NewCertPool()
	text, ok := c[path]
	if !ok {
		return pool, nil
	}
	all, err := parseCertificates(text)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	for _, cert := range all {
		if authoritiesOnly && !cert.IsCA {
			return nil, fmt.Errorf("%s: the certificate of %q is not a CA certificate", path, cert.Subject)
		}
		pool.AddCert(cert)
	}
	return pool, nil
}

func (s *Store) parse(files contents) (p *Pair, err error) {
	p = &Pair{now: s.use.Now}
	if p.peers, err = files.pool(s.path(CAFile), s.use.Peers); err != nil {
		return nil, err
	}
	if p.clients, err = files.pool(cmp.Or(s.use.ClientCA, s.path(CAFile)), false); err != nil {
		return nil, err
	}
	if p.Certificate, err = files.keyPair(s.path(NodeFile), s.path(KeyFile)); err != nil {
		return nil, err
	}
	issuers := p.peers
	if !s.use.Peers { // clients verify the issuer, so only the certificate's dates are checked
		issuers = x509.NewCertPool()
		issuers.AddCert(p.Leaf())
	}
	if err := verify(issuers, p.Leaf(), p.chain(), p.now()); err != nil {
		return nil, fmt.Errorf("%s: %w", s.path(NodeFile), Explain(err))
	}
	if p.revoked, err = parseRevocations(files[s.path(RevokedFile)]); err != nil {
		return nil, fmt.Errorf("%s: %w", s.path(RevokedFile), err)
	}
	s.findExpiries(p, files)
	for auth := range p.server {
		p.server[auth] = p.serverConfig(ClientAuth(auth))
	}
	return p, nil
}

// chain returns the intermediate certificates that the node sends with its own.
func (p *Pair) chain() []*x509.Certificate {
	var out []*x509.Certificate
	for _, raw := range p.Certificate.Certificate[1:] {
		if c, err := x509.ParseCertificate(raw); err == nil {
			out = append(out, c)
		}
	}
	return out
}

func parseCertificates(text []byte) (out []*x509.Certificate, err error) {
	for {
		var b *pem.Block
		if b, text = pem.Decode(text); b == nil {
			break
		}
		if b.Type != "CERTIFICATE" {
			continue
		}
		c, err := x509.ParseCertificate(b.Bytes)
		if err != nil {
			return nil, err
		}
		out = append(out, c)
	}
	if len(out) == 0 {
		return nil, errors.New("there is no certificate in PEM in it")
	}
	return out, nil
}

// Reload reads the files again if they have changed. If they can't be used, the current Pair stays
// in use, and the error says why.
func (s *Store) Reload() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	files, err := s.files()
	if err != nil {
		return err
	}
	if maps.EqualFunc(files, s.read, bytes.Equal) {
		s.warn(s.Current())
		return nil
	}
	p, err := s.parse(files)
	if err != nil {
		return err
	}
	s.read, s.warned = files, time.Time{}
	s.current.Store(p)
	s.log.Info("the certificates have changed and are in use", "dir", s.dir, "expires", p.Expires)
	s.warn(p)
	for _, fn := range s.changes {
		fn()
	}
	return nil
}

// Expired reports whether the node's certificate has expired.
func (p *Pair) Expired() bool { return p.now().After(p.Expires) }

// ChainExpired reports whether the node's certificate or one of its issuers has expired. Clients that have a renewed
// certificate of the issuer still accept the node.
func (p *Pair) ChainExpired() bool { return p.now().After(p.Chain.At) }

// Check is Reload that logs the error.
func (s *Store) Check() {
	if err := s.Reload(); err != nil {
		s.log.Error("the changed certificates can't be used; the node goes on with those that it has", "error", err)
	}
}

// Watch reloads changed files every minute until ctx ends.
func (s *Store) Watch(ctx context.Context) {
	tick := time.NewTicker(checkInterval)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
			s.Check()
		}
	}
}
