package dial

import (
	"crypto/x509"
	"encoding/pem"
	"strings"
	"testing"
)

func TestStoresOfKeytoolAndOpenSSL(t *testing.T) {
	for _, c := range []struct{ trust, trustPassword, own, password, keyPassword, refusal string }{
		{"trust.jks", "hunter2", "both.jks", "hunter2", "hunter2-key", ""},
		{"trust.jks", "", "openssl.p12", "hunter2", "", ""},
		{"both.jks", "hunter2", "legacy.p12", "hunter2", "", ""},
		{"trust.p12", "hunter2", "both.p12", "hunter2", "hunter2", ""},
		{"both.p12", "hunter2", "both.p12", "hunter2", "", ""},
		{"trust.jks", "hunter3", "", "", "", "ssl.truststore.password"},
		{"trust.p12", "", "", "", "", "ssl.truststore.password"},
		{"", "", "both.p12", "hunter3", "", "ssl.keystore.password"},
		{"", "", "both.jks", "hunter2", "", "ssl.key.password"},
		{"", "", "trust.jks", "hunter2", "", "needs a key"},
		{"", "", "stores.sh", "hunter2", "", "PEM, PKCS12 or JKS"},
	} {
		cfg, err := properties{dir: "testdata", values: map[string]string{
			"ssl.truststore.location": c.trust, "ssl.truststore.password": c.trustPassword,
			"ssl.keystore.location": c.own, "ssl.keystore.password": c.password, "ssl.key.password": c.keyPassword,
		}}.tlsConfig()
		if c.refusal != "" {
			if err == nil || !strings.Contains(err.Error(), c.refusal) || strings.Contains(err.Error(), "hunter") {
				t.Errorf("%+v: %v", c, err)
			}
			continue
		}
		if err != nil {
			t.Errorf("%+v: %v", c, err)
			continue
		}
		own := cfg.Certificates[0].Leaf
		_, err = own.Verify(x509.VerifyOptions{Roots: cfg.RootCAs, CurrentTime: own.NotBefore})
		if err != nil || own.Subject.CommonName != "mover" {
			t.Errorf("%+v: the certificate of %s: %v", c, own.Subject, err)
		}
	}
}

func TestACertificateInDERIsATruststore(t *testing.T) {
	const name = "ssl.truststore.location"
	p := properties{dir: "testdata", values: map[string]string{name: "trust.jks"}}
	want, err := p.readPEM(name)
	if err != nil {
		t.Fatal(err)
	}
	block, _ := pem.Decode([]byte(want))
	if got, err := p.storeAsPEM(name, block.Bytes); got != want {
		t.Errorf("got %q (%v)", got, err)
	}
}
