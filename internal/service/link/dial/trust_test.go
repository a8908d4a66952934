package dial

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

// serveTLS starts a server with a self-signed certificate. It returns its address at localhost, and the certificate.
func serveTLS(t *testing.T, commonName string, dnsNames ...string) (addr string, certificate []byte) {
	t.Helper()
	public, private, _ := ed25519.GenerateKey(nil)
	template := &x509.Certificate{Subject: pkix.Name{CommonName: commonName}, DNSNames: dnsNames, NotAfter: time.Now().Add(time.Hour)}
	der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
	if err != nil {
		t.Fatal(err)
	}

	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.TLS = &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}, PrivateKey: private}}}
	server.Config.ErrorLog = log.New(io.Discard, "", 0)
	server.StartTLS()
	t.Cleanup(server.Close)

	addr = strings.Replace(server.Listener.Addr().String(), "127.0.0.1", "localhost", 1)
	return addr, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}

func writeFiles(t *testing.T, files map[string]string) (dir string) {
	t.Helper()
	dir = t.TempDir()
	for name, text := range files {
		path := filepath.Join(dir, name)
		if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			t.Fatal(err)
		}
		if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	return dir
}

// handshake returns the error of a TLS handshake with the settings in a properties file.
func handshake(t *testing.T, addr, lines string) error {
	t.Helper()
	s, err := readText(t, "bootstrap.servers="+addr+"\nsecurity.protocol=SSL\n"+lines)
	if err != nil {
		return err
	}
	conn, err := tls.Dial("tcp", addr, s.tls)
	if err == nil {
		conn.Close()
	}
	return err
}

func TestADirectoryOfCAsIsATruststore(t *testing.T) {
	addr, own := serveTLS(t, "broker", "localhost")
	_, other := serveTLS(t, "other", "localhost")
	const key = "-----BEGIN ENCRYPTED PRIVATE KEY-----\nhunter2\n-----END ENCRYPTED PRIVATE KEY-----\n"
	dir := writeFiles(t, map[string]string{"a.pem": string(other), "..data/ca.crt": string(own), "ca.key": key, "cacerts": "\xfe\xed\x00"})

	if err := handshake(t, addr, "ssl.ca.location="+dir); !strings.Contains(fmt.Sprint(err), "unknown authority") {
		t.Errorf("with the CA only in a subdirectory: %v", err)
	}
	if err := os.Symlink("..data/ca.crt", filepath.Join(dir, "5ed36f99.0")); err != nil {
		t.Fatal(err)
	}
	if err := handshake(t, addr, "ssl.ca.location="+dir); err != nil {
		t.Errorf("with a link to the CA: %v", err)
	}

	empty := writeFiles(t, map[string]string{"ca.key": key})
	if err := handshake(t, addr, "ssl.ca.location="+empty); !strings.Contains(fmt.Sprint(err), "has no certificate") {
		t.Errorf("without a certificate: %v", err)
	}
}

func TestAHostNameMismatchDoesNotBlameTheTruststore(t *testing.T) {
	for cause, dnsNames := range map[string][]string{"only the common name": nil, "valid for other.localhost": {"other.localhost"}} {
		addr, certificate := serveTLS(t, "localhost", dnsNames...)
		trust := "ssl.ca.location=" + writeFiles(t, map[string]string{"ca.crt": string(certificate)})
		dir := writeFiles(t, map[string]string{"old.properties": "bootstrap.servers=" + addr + "\nsecurity.protocol=SSL\n" + trust})

		const wayOut = "ssl.endpoint.identification.algorithm=none"
		_, err := Open(t.Context(), dir, "old", "")
		if said := fmt.Sprint(err); !strings.Contains(said, cause) || !strings.Contains(said, wayOut) || strings.Contains(said, "truststore") {
			t.Errorf("%s: %v", cause, err)
		}
		if err := handshake(t, addr, trust+"\n"+wayOut); err != nil {
			t.Errorf("%s, with the way out: %v", cause, err)
		}
	}
}
