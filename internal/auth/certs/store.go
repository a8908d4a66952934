package certs

import (
	"bytes"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"
)

// Files of a directory of certificates.
const (
	CAFile   = "ca.crt"
	NodeFile = "node.crt"
	KeyFile  = "node.key"
)

// checkInterval is how often a Store looks for changed files. It reads them: notifications get lost
// where files are mounted.
const checkInterval = time.Minute

const (
	// renewBefore is how long before its expiry a certificate is warned about, and warnAgain the
	// time between two warnings.
	renewBefore = 14 * 24 * time.Hour
	warnAgain   = 24 * time.Hour
)

// Pair is one version of a node's TLS files: its own certificate, and the authorities that it
// accepts.
type Pair struct {
	Certificate tls.Certificate
	Roots       *x509.CertPool
	// Expires is when the node's certificate becomes invalid.
	Expires time.Time
	revoked Revocations
	// server is the configuration for clients. It is shared by all handshakes, so that clients can
	// resume their sessions.
	server [3]*tls.Config
}

// Leaf is the node's own certificate.
func (p *Pair) Leaf() *x509.Certificate { return p.Certificate.Leaf }

// Store has the certificates of a directory. It is safe for concurrent use.
type Store struct {
	dir     string
	log     *slog.Logger
	current atomic.Pointer[Pair]

	mu      sync.Mutex
	read    [4][]byte // the content that was last read, used or not
	warned  time.Time // when the expiry of the certificate in use was last warned about
	changes []func()
}

// Open reads the certificates of a directory. The error says which file can't be used, and why.
func Open(dir string, log *slog.Logger) (*Store, error) {
	s := &Store{dir: dir, log: log}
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

// OnChange has fn called after the certificates have changed. It must be called before Watch and
// Reload.
func (s *Store) OnChange(fn func()) { s.changes = append(s.changes, fn) }

func (s *Store) files() (files [4][]byte, err error) {
	for i, name := range []string{CAFile, NodeFile, KeyFile, RevokedFile} {
		if files[i], err = os.ReadFile(filepath.Join(s.dir, name)); err != nil {
			if errors.Is(err, os.ErrNotExist) {
				if name == RevokedFile {
					return files, nil
				}
				return files, fmt.Errorf("%w (chronik cert ca and chronik cert node make the files)", err)
			}
			return files, err
		}
	}
	return files, nil
}

func (s *Store) parse(files [4][]byte) (*Pair, error) {
	path := func(name string) string { return filepath.Join(s.dir, name) }
	authorities, err := parseCertificates(files[0])
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path(CAFile), err)
	}
	p := &Pair{Roots: x509.NewCertPool()}
	for _, c := range authorities {
		if !c.IsCA {
			return nil, fmt.Errorf("%s: the certificate of %q is no authority's", path(CAFile), c.Subject)
		}
		p.Roots.AddCert(c)
	}
	if p.Certificate, err = tls.X509KeyPair(files[1], files[2]); err != nil {
		// The error of a key never contains the key.
		return nil, fmt.Errorf("%s and %s do not belong together, or one of them is damaged: %w", path(NodeFile), path(KeyFile), err)
	}
	if err := verify(p.Roots, p.Certificate.Leaf, p.chain(), time.Now()); err != nil {
		return nil, fmt.Errorf("%s: %w", path(NodeFile), Explain(err))
	}
	if p.revoked, err = parseRevocations(files[3]); err != nil {
		return nil, fmt.Errorf("%s: %w", path(RevokedFile), err)
	}
	p.Expires = p.Certificate.Leaf.NotAfter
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
	same := true
	for i := range files {
		same = same && bytes.Equal(files[i], s.read[i])
	}
	if same {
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

// warn logs every day that the certificates in use must be renewed.
func (s *Store) warn(p *Pair) {
	if time.Until(p.Expires) >= renewBefore || time.Since(s.warned) < warnAgain {
		return
	}
	s.warned = time.Now()
	args := []any{"file", filepath.Join(s.dir, NodeFile), "expires", p.Expires}
	if p.Expired() {
		s.log.Error("the node's certificate has expired, and others refuse it: renew it (chronik cert node)", args...)
		return
	}
	s.log.Warn("the node's certificate must be renewed: others will refuse it when it has expired", args...)
}

// Expired says whether the node's certificate was valid until now and is not any more.
func (p *Pair) Expired() bool { return time.Now().After(p.Expires) }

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
