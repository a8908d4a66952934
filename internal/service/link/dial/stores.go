package dial

import (
	"bytes"
	"cmp"
	"crypto"
	"crypto/sha1"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"

	"github.com/pavlo-v-chernykh/keystore-go/v4"
	"software.sslmate.com/src/go-pkcs12"
)

// A store's format is detected from its first bytes, because Java also opens both formats under either store type.
var (
	jksMagic    = []byte{0xfe, 0xed, 0xfe, 0xed}
	pkcs12Magic = []byte{0x30} // an ASN.1 sequence
)

// store has the content of a JKS or PKCS12 file, in DER.
type store struct {
	certificates [][]byte // if the store has a key, the key's certificate comes first
	key          []byte   // PKCS #8
}

// storeAsPEM converts the file that a property names. It returns no text unless that is a JKS or PKCS12 store.
func (p properties) storeAsPEM(name string, raw []byte) (string, error) {
	passwordName := strings.TrimSuffix(name, "location") + "password"
	password := p.get(passwordName)
	withKey := name == "ssl.keystore.location"
	var s store
	var err error
	switch {
	case !withKey && name != "ssl.truststore.location":
	case bytes.HasPrefix(raw, jksMagic):
		s, err = readJKS(raw, password, cmp.Or(p.get("ssl.key.password"), password), withKey)
	case !withKey && isCertificate(raw): // as keytool -exportcert writes it
		s.certificates = [][]byte{raw}
	case bytes.HasPrefix(raw, pkcs12Magic):
		s, err = readPKCS12(raw, password, withKey)
	}
	if err != nil {
		return "", fmt.Errorf("%w: check the file and %s", err, passwordName)
	}
	var text []byte
	for _, der := range s.certificates {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})...)
	}
	if s.key != nil {
		text = append(text, pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: s.key})...)
	}
	return string(text), nil
}

func isCertificate(der []byte) bool {
	_, err := x509.ParseCertificate(der)
	return err == nil
}

// readJKS returns the first key with its certificate chain if withKey is set, and otherwise the trusted certificates.
func readJKS(raw []byte, password, keyPassword string, withKey bool) (s store, err error) {
	ks := keystore.New(keystore.WithOrderedAliases(), keystore.WithCaseExactAliases())
	if password == "" {
		raw = signedWithoutPassword(raw)
	}
	if err := ks.Load(bytes.NewReader(raw), []byte(password)); err != nil {
		return s, err
	}
	for _, alias := range ks.Aliases() {
		if !withKey {
			if trusted, err := ks.GetTrustedCertificateEntry(alias); err == nil {
				s.certificates = append(s.certificates, trusted.Certificate.Content)
			}
		} else if ks.IsPrivateKeyEntry(alias) {
			return readJKSKey(ks, alias, keyPassword)
		}
	}
	if s.certificates == nil {
		return s, errors.New("a keystore needs a key, and a truststore a trusted certificate")
	}
	return s, nil
}

// signedWithoutPassword returns a JKS file whose checksum fits an empty password. The store's password only verifies
// that checksum at the end of the file. Java skips the check if there is no password, but the library can't.
func signedWithoutPassword(raw []byte) []byte {
	const salt = "Mighty Aphrodite" // of the JKS format

	content := raw[:max(len(raw)-sha1.Size, 0)]
	sum := sha1.Sum(slices.Concat([]byte(salt), content))
	return slices.Concat(content, sum[:])
}

func readJKSKey(ks keystore.KeyStore, alias, password string) (store, error) {
	entry, err := ks.GetPrivateKeyEntry(alias, []byte(password))
	if err != nil {
		return store{}, fmt.Errorf("ssl.key.password does not open the key: %w", err)
	}
	s := store{key: entry.PrivateKey}
	for _, c := range entry.CertificateChain {
		s.certificates = append(s.certificates, c.Content)
	}
	return s, nil
}

// readPKCS12 returns the key with its chain if withKey is set, and otherwise all certificates. One file may serve as
// both stores.
func readPKCS12(raw []byte, password string, withKey bool) (s store, err error) {
	key, first, certificates, err := pkcs12.DecodeChain(raw, password)
	if err == nil {
		certificates = slices.Insert(certificates, 0, first)
	} else if !withKey {
		certificates, err = pkcs12.DecodeTrustStore(raw, password)
	}
	if signer, ok := key.(crypto.Signer); ok && withKey {
		certificates = chainOf(signer.Public(), certificates)
		s.key, err = x509.MarshalPKCS8PrivateKey(key)
	}
	for _, c := range certificates {
		s.certificates = append(s.certificates, c.Raw)
	}
	return s, err
}

// chainOf returns a key's certificate, followed by its issuers. keytool stores the issuers among the trusted
// certificates.
func chainOf(key crypto.PublicKey, all []*x509.Certificate) (chain []*x509.Certificate) {
	next := slices.IndexFunc(all, func(c *x509.Certificate) bool {
		certified, ok := c.PublicKey.(interface{ Equal(crypto.PublicKey) bool })
		return ok && certified.Equal(key)
	})
	for next >= 0 && !slices.Contains(chain, all[next]) {
		last := all[next]
		chain = append(chain, last)
		next = slices.IndexFunc(all, func(c *x509.Certificate) bool { return last.CheckSignatureFrom(c) == nil })
	}
	return chain
}
