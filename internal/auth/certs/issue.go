package certs

import (
	"crypto"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"errors"
	"fmt"
	"math/big"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"time"
)

// PEM is a certificate and its private key, in PEM.
type PEM struct{ Certificate, Key []byte }

// clockSkew is how long before its issue a certificate is valid, because clocks differ.
const clockSkew = time.Hour

// Authority issues certificates.
type Authority struct {
	// Cluster is the name of the cluster for which Node issues certificates. It may be empty.
	Cluster string

	cert *x509.Certificate
	key  crypto.Signer
}

// NewAuthority makes a CA whose certificate is valid for the given duration.
func NewAuthority(name string, valid time.Duration) (PEM, error) {
	t, key, err := template(name, valid)
	if err != nil {
		return PEM{}, err
	}
	t.IsCA, t.BasicConstraintsValid, t.MaxPathLenZero = true, true, true
	t.KeyUsage = x509.KeyUsageCertSign | x509.KeyUsageCRLSign
	t.ExtKeyUsage = nil
	return sign(t, t, key, key)
}

// ReadAuthority reads the certificate and key that NewAuthority made. If there are several certificates, it uses the
// first one that matches the key.
func ReadAuthority(p PEM) (*Authority, error) {
	cs, err := parseCertificates(p.Certificate)
	if err != nil {
		return nil, err
	}
	if encrypted(p.Key) {
		return nil, errEncrypted
	}
	b, _ := pem.Decode(p.Key)
	if b == nil {
		return nil, errors.New("there is no private key in PEM in the file")
	}
	key, err := x509.ParsePKCS8PrivateKey(b.Bytes)
	if err != nil {
		return nil, fmt.Errorf("the private key can't be read: %w", err)
	}
	signer, ok := key.(crypto.Signer)
	if !ok {
		return nil, errors.New("the private key can't sign")
	}
	for _, c := range cs {
		if pub, ok := signer.Public().(interface{ Equal(crypto.PublicKey) bool }); ok && pub.Equal(c.PublicKey) {
			return &Authority{cert: c, key: signer}, nil
		}
	}
	return nil, errors.New("the private key does not match any of the CA's certificates")
}

// PEM returns the CA's certificate.
func (a *Authority) PEM() []byte { return encode(a.cert.Raw) }

// Ends returns when a certificate becomes invalid.
func Ends(p PEM) (time.Time, error) {
	cs, err := parseCertificates(p.Certificate)
	if err != nil {
		return time.Time{}, err
	}
	return cs[0].NotAfter, nil
}

// Count returns how many certificates a PEM file has.
func Count(text []byte) int {
	cs, _ := parseCertificates(text)
	return len(cs)
}

func encode(certificate []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: certificate})
}

// Node issues a certificate for a node, which serves and connects to others. hosts are the names
// and IP addresses at which clients reach the node.
func (a *Authority) Node(id int32, hosts []string, valid time.Duration) (PEM, error) {
	t, key, err := a.template(fmt.Sprintf("node-%d", id), valid)
	if err != nil {
		return PEM{}, err
	}
	t.URIs = slices.Insert(t.URIs, 0, nodeURI(id))
	if a.Cluster != "" {
		t.URIs = append(t.URIs, clusterURI(a.Cluster))
	}
	for _, h := range hosts {
		if ip := net.ParseIP(h); ip != nil {
			t.IPAddresses = append(t.IPAddresses, ip)
		} else {
			t.DNSNames = append(t.DNSNames, h)
		}
	}
	t.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	return sign(t, a.cert, key, a.key)
}

// Client issues a certificate for a client. name is the common name, and CN=name the subject that ACLs refer to.
func (a *Authority) Client(name string, valid time.Duration) (PEM, error) {
	t, key, err := a.template(name, valid)
	if err != nil {
		return PEM{}, err
	}
	t.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageClientAuth}
	return sign(t, a.cert, key, a.key)
}

// template returns a certificate template that expires no later than the CA's certificate.
func (a *Authority) template(name string, valid time.Duration) (*x509.Certificate, *ecdsa.PrivateKey, error) {
	t, key, err := template(name, valid)
	if err != nil {
		return nil, nil, err
	}

	t.URIs = []*url.URL{backdated}
	if t.NotAfter.After(a.cert.NotAfter) {
		t.NotAfter = a.cert.NotAfter
	}
	return t, key, nil
}

func template(name string, valid time.Duration) (*x509.Certificate, *ecdsa.PrivateKey, error) {
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	if err != nil {
		return nil, nil, err
	}
	serial, err := rand.Int(rand.Reader, new(big.Int).Lsh(big.NewInt(1), 127))
	if err != nil {
		return nil, nil, err
	}
	now := time.Now()
	return &x509.Certificate{
		SerialNumber: serial, Subject: pkix.Name{CommonName: name}, NotBefore: now.Add(-clockSkew), NotAfter: now.Add(valid),
		KeyUsage: x509.KeyUsageDigitalSignature,
	}, key, nil
}

func sign(t, parent *x509.Certificate, key *ecdsa.PrivateKey, by crypto.Signer) (PEM, error) {
	raw, err := x509.CreateCertificate(rand.Reader, t, parent, key.Public(), by)
	if err != nil {
		return PEM{}, err
	}
	private, err := x509.MarshalPKCS8PrivateKey(key)
	if err != nil {
		return PEM{}, err
	}
	return PEM{
		Certificate: encode(raw),
		Key:         pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: private}),
	}, nil
}

// Save writes a certificate and its key to base.crt and base.key in dir. Only the owner can read
// the key. It replaces no files.
func Save(dir, base string, p PEM) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	if err := create(filepath.Join(dir, base+".key"), p.Key, 0o600); err != nil {
		return err
	}
	return create(filepath.Join(dir, base+".crt"), p.Certificate, 0o644)
}

// Replace is like Save, but replaces existing files, each atomically. If authorities is not nil, it is written to
// ca.crt, before the certificate that needs it.
func Replace(dir, base string, p PEM, authorities []byte) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for _, f := range []struct {
		name string
		data []byte
		mode os.FileMode
	}{{CAFile, authorities, 0o644}, {base + ".key", p.Key, 0o600}, {base + ".crt", p.Certificate, 0o644}} {
		if f.data == nil {
			continue
		}
		if err := replace(filepath.Join(dir, f.name), f.data, f.mode); err != nil {
			return err
		}
	}
	return nil
}

// replace writes a file atomically.
func replace(path string, data []byte, mode os.FileMode) error {
	next := path + ".new"
	if err := os.Remove(next); err != nil && !errors.Is(err, os.ErrNotExist) {
		return err
	}
	if err := create(next, data, mode); err != nil {
		return err
	}
	return os.Rename(next, path)
}

func create(name string, data []byte, mode os.FileMode) error {
	f, err := os.OpenFile(name, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if err != nil {
		return err
	}
	_, err = f.Write(data)
	return firstError(err, f.Close())
}
