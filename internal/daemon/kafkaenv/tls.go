package kafkaenv

import (
	"cmp"
	"encoding/pem"
	"errors"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/service/link/dial"
)

const (
	clientAuth = "ssl.client.auth"
	// secretsDir has the files that Apache's and Confluent's variables name without a path.
	secretsDir = "/etc/kafka/secrets"
)

// tlsConfig matches the configs that are honoured, and those that only concern Kafka as a client.
var tlsConfig = regexp.MustCompile(`^ssl\.((keystore|truststore|key)\.(location|password|type|filename|credentials)|` +
	`keystore\.(key|certificate\.chain)|truststore\.certificates|client\.auth|protocol|enabled\.protocols|` +
	`endpoint\.identification\.algorithm)$`)

// sharedTLS consumes and returns the TLS configs that apply to all listeners.
func (t *translation) sharedTLS() map[string]string {
	if rules := t.take("ssl.principal.mapping.rules"); rules != "" {
		t.node.Suggest("certificate-names", rules, t.origin("ssl.principal.mapping.rules"))
	}
	values := map[string]string{clientAuth: t.secret("KAFKA_TLS_CLIENT_AUTH")}
	if t.bitnami {
		values = t.bitnamiTLS()
	}
	for name := range t.node.Kafka {
		if tlsConfig.MatchString(name) {
			values[name] = t.take(name)
		}
	}
	return values
}

func (t *translation) bitnamiTLS() map[string]string {
	file := func(name string) string {
		return t.existing("/opt/bitnami/kafka/config/certs/kafka."+name, "/bitnami/kafka/config/certs/kafka."+name)
	}
	password := t.secret("KAFKA_CERTIFICATE_PASSWORD")
	values := map[string]string{
		clientAuth:                cmp.Or(t.secret("KAFKA_TLS_CLIENT_AUTH"), config.ClientAuthRequired),
		"ssl.keystore.password":   password,
		"ssl.truststore.password": password,
	}
	format := cmp.Or(strings.ToLower(t.env["KAFKA_TLS_TYPE"]), "jks")
	values["ssl.keystore.location"] = file("keystore." + format)
	values["ssl.truststore.location"] = cmp.Or(t.env["KAFKA_TLS_TRUSTSTORE_FILE"], file("truststore."+format))
	if format == "pem" {
		values["ssl.key.location"] = file("keystore.key")
	}
	return values
}

// tlsOptions returns the options of a listener in --kafka-addr.
func (t *translation) tlsOptions(l listener, shared map[string]string) string {
	values := maps.Clone(shared)
	if l.protocol.SASL() {
		delete(values, clientAuth) // A SASL listener uses only its own ssl.client.auth (KIP-684).
	}
	values[clientAuth] = cmp.Or(t.secret("KAFKA_TLS_"+l.name+"_CLIENT_AUTH"), values[clientAuth])
	t.findSecrets(values)
	maps.Copy(values, t.takeOwn(l, "ssl."))
	t.findSecrets(values)
	if versions := list(values["ssl.enabled.protocols"]); len(versions) > 0 && !slices.Contains(versions, "TLSv1.2") {
		t.reject("the listener %s would also accept TLS 1.2: add TLSv1.2 to %s", l.name, t.variable("ssl.enabled.protocols"))
	}
	asks := cmp.Or(strings.ToLower(values[clientAuth]), config.ClientAuthNone)
	options := "&client-auth=" + url.QueryEscape(asks)
	dir, err := t.convertStores(values, asks != config.ClientAuthNone)
	if err != nil {
		t.reject("the listener %s asks for %s: %v", l.name, l.protocol, err)
	}
	if dir != "" {
		options += "&certs=" + url.QueryEscape(dir)
	}
	return options
}

// findSecrets replaces the images' FILENAME and CREDENTIALS by Kafka's location and password.
func (t *translation) findSecrets(values map[string]string) {
	for _, store := range []string{"ssl.keystore.", "ssl.truststore.", "ssl.key."} {
		if name := values[store+"filename"]; name != "" {
			values[store+"location"] = filepath.Join(t.Root, secretsDir, name)
		}
		if name := values[store+"credentials"]; name != "" {
			values[store+"password"] = t.readSecret(filepath.Join(t.Root, secretsDir, name), t.origin(store+"credentials"))
		}
		delete(values, store+"filename")
		delete(values, store+"credentials")
	}
}

// convertStores converts Kafka's keystore and truststore into a certificate directory that only this OS user can read.
// It returns "" if no store is configured and --certs-dir can be used instead.
func (t *translation) convertStores(values map[string]string, checksClients bool) (dir string, err error) {
	own, err := dial.PEM(values, "ssl.keystore.location", "ssl.key.location", "ssl.keystore.certificate.chain", "ssl.keystore.key")
	if err != nil {
		return "", err
	}
	files := splitKey(own)
	var trusted []byte
	if checksClients {
		trusted, err = dial.PEM(values, "ssl.truststore.location", "ssl.truststore.certificates")
		files["ca.crt"] = trusted
	}
	switch {
	case err != nil:
		return "", err
	case own == nil && trusted == nil && t.node.CertsDir != "":
		return "", nil
	case own == nil:
		return "", errors.New("name its certificate and key in " + t.variable("ssl.keystore.location"))
	case checksClients && trusted == nil:
		return "", errors.New("name the CAs for client certificates in " + t.variable("ssl.truststore.location"))
	}
	return t.writePrivate(files)
}

// splitKey sorts PEM blocks into a node's two files.
func splitKey(text []byte) map[string][]byte {
	files := map[string][]byte{}
	for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
		name := "node.key"
		if block.Type == "CERTIFICATE" {
			name = "node.crt"
		}
		files[name] = append(files[name], pem.EncodeToMemory(block)...)
	}
	return files
}

func (c *Container) writePrivate(files map[string][]byte) (dir string, err error) {
	if c.temp == "" {
		c.temp, err = os.MkdirTemp("", "chronik-certs-")
		if err != nil {
			return "", err
		}
	}
	if dir, err = os.MkdirTemp(c.temp, ""); err != nil {
		return "", err
	}
	for name, content := range files {
		err = errors.Join(err, os.WriteFile(filepath.Join(dir, name), content, 0o600))
	}
	return dir, err
}
