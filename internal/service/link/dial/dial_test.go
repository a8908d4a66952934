package dial

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/twmb/franz-go/pkg/kmsg"
)

func readText(t *testing.T, text string) (*settings, error) {
	path := filepath.Join(t.TempDir(), "old.properties")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return read(path)
}

// firstMessage returns what a file's login sends first.
func firstMessage(t *testing.T, text string) (string, error) {
	s, err := readText(t, text)
	if err != nil {
		return "", err
	}
	_, out, err := s.login.Authenticate(t.Context(), s.servers[0])
	return string(out), err
}

const (
	head        = "bootstrap.servers=a:9092\nsecurity.protocol=SASL_SSL\nsasl.mechanism=PLAIN\n"
	plainModule = head + "sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule required "
)

func TestFilesAsPeopleSaveThem(t *testing.T) {
	for text, password := range map[string]string{
		plainModule + `username="ann" password="a b;username=c";`:                                                "a b;username=c",
		plainModule + `username='ann' password='a"/+';`:                                                          `a"/+`,
		plainModule + `username = ann password = word;`:                                                          "word",
		plainModule + `username="ann" password="a\\"b\\\\";`:                                                     `a"b\`,
		plainModule + "username=\"ann\" password=\"grün\";":                                                      "grün",
		"\ufeff" + strings.ReplaceAll(plainModule+"\\\n username=\"ann\" \\\n\tpassword=\"x\";\n", "\n", "\r\n"): "x",
		"# kcat\nmetadata.broker.list = SASL_SSL://a:1, [::1]:2,\nsecurity.protocol: sasl_ssl \n" +
			"sasl.mechanisms=plain\nsasl.username=ann\nsasl.password=#x\nacks=all": "#x",
	} {
		if got, err := firstMessage(t, text); got != "\x00ann\x00"+password {
			t.Errorf("%q logs in with %q: %v", text, got, err)
		}
	}
}

func TestMistakesAreNamedWithoutTheSecret(t *testing.T) {
	for text, want := range map[string]string{
		"":                                "bootstrap.servers is missing",
		"bootstrap.servers=ann:hunter2@a": "host:port",
		"bootstrap.servers=a:1\nsasl.password=hunter2":                       "security.protocol is missing",
		head + "security.protocol=TLS":                                       "must be PLAINTEXT",
		head + "sasl.mechanism=NTLM":                                         "must be PLAIN,",
		head + "sasl.mechanism=\nsasl.jaas.config=Krb5LoginModule required;": "needs useKeyTab=true",
		head + "sasl.mechanism=OAUTHBEARER":                                  "token.endpoint.url",
		head + "ssl.truststore.location=old.properties":                      "PEM, PKCS12 or JKS",
		head + "ssl.truststore.location=.":                                   "not a regular file",
		head + "ssl.keystore.key=-----BEGIN ENCRYPTED PRIVATE KEY----- hunter2 -----END ENCRYPTED PRIVATE KEY-----": "decrypt it",
		plainModule + "\n username=\"ann\" password=\"hunter2\";":                                                   "backslash",
		plainModule + "username=“ann” password=“hunter2”;":                                                          "needs username",
		plainModule + `username="ann" password="${env:hunter2}";`:                                                   "not replaced",
	} {
		if _, err := readText(t, text); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "hunter2") {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestTheIssuerIsCheckedAlsoWithoutTheHostName(t *testing.T) {
	server := httptest.NewUnstartedServer(http.NotFoundHandler())
	server.TLS = &tls.Config{ClientAuth: tls.RequireAnyClientCert, MaxVersion: tls.VersionTLS12}
	server.StartTLS()
	defer server.Close()
	inline := func(kind string, der []byte) string {
		return strings.ReplaceAll(string(pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: der})), "\n", " \\\n") + "\n"
	}
	key, _ := x509.MarshalPKCS8PrivateKey(server.TLS.Certificates[0].PrivateKey)
	cert, anyHost := inline("CERTIFICATE", server.Certificate().Raw), "ssl.endpoint.identification.algorithm=\n"
	trust, own := "ssl.truststore.certificates="+cert, "ssl.keystore.certificate.chain="+cert+"ssl.keystore.key="+inline("PRIVATE KEY", key)
	for i, text := range []string{trust + own + anyHost, trust + own, own + anyHost, trust + anyHost} {
		s, err := readText(t, "bootstrap.servers=a:1\nsecurity.protocol=SSL\n"+text)
		if err != nil {
			t.Fatal(err)
		}
		s.tls.ServerName = "another"
		conn, err := tls.Dial("tcp", server.Listener.Addr().String(), s.tls)
		if err == nil {
			conn.Close()
		}
		if (err == nil) != (i == 0) {
			t.Errorf("file %d: %v", i, err)
		}
	}
}

func TestClientCredentialsGiveAToken(t *testing.T) {
	provider := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if id, secret, _ := r.BasicAuth(); id+secret == "annright+/=" && r.FormValue("grant_type") == "client_credentials" {
			fmt.Fprintf(w, `{"access_token": "for-%s"}`, r.FormValue("scope"))
		}
	}))
	defer provider.Close()
	text := plainModule + `clientId="ann" clientSecret="right+/=" scope="kafka" extension_pool="p";` +
		"\nsasl.mechanism=OAUTHBEARER\nsasl.oauthbearer.token.endpoint.url=" + provider.URL
	if got, err := firstMessage(t, text); got != "n,,\x01auth=Bearer for-kafka\x01pool=p\x01\x01" {
		t.Errorf("%q: %v", got, err)
	}
	const extensions = "\nsasl.oauthbearer.extensions="
	if got, err := firstMessage(t, text+extensions+"cluster=c=1, pool=q,"); !strings.HasSuffix(got, "\x01cluster=c=1\x01pool=q\x01\x01") {
		t.Errorf("%q: %v", got, err)
	}
	if _, err := firstMessage(t, text+extensions+"cluster"); err == nil || !strings.Contains(err.Error(), "name=value") {
		t.Error(err)
	}
	if _, err := firstMessage(t, strings.Replace(text, "right", "wrong", 1)); err == nil || !strings.Contains(err.Error(), "clientSecret") {
		t.Error(err)
	}
}

func TestAnOldBrokerIsNamedAndNothingIsWritten(t *testing.T) {
	c := &Conn{offered: map[int16][2]int16{kmsg.Fetch.Int16(): {0, 10}, kmsg.Produce.Int16(): {0, 9}}}
	for want, req := range map[string]kmsg.Request{"from Kafka 2.4 on": kmsg.NewPtrFetchRequest(), "sends no Produce": kmsg.NewPtrProduceRequest()} {
		if _, err := c.Ask(t.Context(), req); err == nil || !strings.Contains(err.Error(), want) {
			t.Error(err)
		}
	}
}
