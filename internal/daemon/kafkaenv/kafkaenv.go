// Package kafkaenv translates the environment variables of the Apache, Confluent and Bitnami Kafka images
// into a node's settings (--kafka-env).
//
// The variables are first converted to broker configs. The steps for listeners, the quorum, security and
// the data directory then consume the configs that they translate. Startup fails if a security config is
// left over.
//
// To take a config is to consume it in this way, so that the node does not see it. "The image" is
// chronik:VERSION-kafka, which stands in for those Kafka images.
package kafkaenv

import (
	"cmp"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/base/inputs"
	"github.com/chronik-go/chronik/internal/cluster/controller"
	"github.com/chronik-go/chronik/internal/config"
)

// Container is the environment in which a node runs.
type Container struct {
	Environ  []string
	Hostname string
	// Root stands for / in the paths that are hard-coded in Kafka's images. It is empty except in tests.
	Root string
	// InitialUsers is set by Configure. It has the passwords of kafka-storage format --add-scram.
	InitialUsers map[string]string

	topics []controller.NewTopic // They come from KAFKA_CREATE_TOPICS.
	temp   string                // It holds converted certificates.
}

// Close removes the certificates that Configure has written. Call it when the node has stopped.
func (c *Container) Close() error { return os.RemoveAll(c.temp) }

// configDirs are the directories in which Compose files mount a server.properties. The first one found
// counts.
var configDirs = []string{
	"/mnt/shared/config", "/bitnami/kafka/config", "/opt/bitnami/kafka/config", "/opt/bitnami/kafka/config/kraft",
	"/etc/kafka/docker", "/opt/kafka/config", "/etc/kafka",
}

// Variables returns Environ for config.LoadWith. In the image, a mounted server.properties is the
// default of CHRONIK_CONFIG.
func (c *Container) Variables() []string {
	if !c.inImage() {
		return c.Environ
	}
	for _, dir := range configDirs {
		if path := c.existing(dir + "/server.properties"); path != "" {
			given := slices.DeleteFunc(slices.Clone(c.Environ), func(entry string) bool { return entry == "CHRONIK_CONFIG=" })
			return append([]string{"CHRONIK_CONFIG=" + path}, given...) // A later entry overrides it.
		}
	}
	return c.Environ
}

// Configure completes a node's settings, as the callback of config.LoadWith. Chronik's own settings take precedence.
// Problems are reported later, by the node's Validate. Neither problems nor warnings contain a secret.
func (c *Container) Configure(n *config.Node) (warnings []string) {
	t := &translation{Container: c, node: n, env: map[string]string{}, origins: map[string]string{}}
	t.readVariables()
	listeners := t.readListeners()
	t.joinQuorum(listeners)
	t.admitUsers(listeners)
	t.serve(listeners)
	t.chooseDataDir()
	t.readTopics()
	t.checkRemaining(listeners)
	return t.warnings
}

// translation is the state of one call of Configure.
type translation struct {
	*Container
	node     *config.Node
	env      map[string]string // the variables that are not empty
	origins  map[string]string // the variable of each config
	bitnami  bool
	warnings []string
}

func (t *translation) reject(format string, args ...any) {
	t.node.Reject("kafka-env", fmt.Sprintf(format, args...))
}

func (t *translation) get(name string) string { return strings.TrimSpace(t.node.Kafka[name]) }

// take returns a config's value, and removes the config from the node's broker configs.
func (t *translation) take(name string) string {
	value := t.get(name)
	delete(t.node.Kafka, name)
	return value
}

// origin returns the name by which the operator has given a config.
func (t *translation) origin(name string) string { return cmp.Or(t.origins[name], name) }

// variable returns the variable that would set a config.
func (t *translation) variable(name string) string {
	prefix := "KAFKA_"
	if t.bitnami {
		prefix = "KAFKA_CFG_"
	}
	return prefix + strings.ToUpper(strings.ReplaceAll(name, ".", "_"))
}

// existing returns the first of some paths of an image that exists, or "".
func (c *Container) existing(paths ...string) string {
	for _, path := range paths {
		if _, err := os.Stat(filepath.Join(c.Root, path)); err == nil {
			return filepath.Join(c.Root, path)
		}
	}
	return ""
}

// inImage reports whether this is the image chronik:VERSION-kafka, whose defaults are those of Kafka's.
func (c *Container) inImage() bool { return c.existing("/etc/chronik/launch") != "" }

// readSecret returns the text of a file without its last line break.
func (t *translation) readSecret(path, origin string) string {
	raw, err := inputs.ReadSettings(path)
	if err != nil {
		t.reject("%s: %v", origin, err)
	}
	return strings.TrimRight(string(raw), "\r\n")
}

// secret returns one of Bitnami's variables, for which NAME_FILE may name a file.
func (t *translation) secret(variable string) string {
	if path := t.env[variable+"_FILE"]; path != "" {
		return t.readSecret(path, variable+"_FILE")
	}
	return t.env[variable]
}

// list splits a value at commas. Testcontainers for .NET ends its lists with one.
func list(value string) []string {
	return slices.DeleteFunc(config.SplitList(value), func(element string) bool { return element == "" })
}

var (
	// noConfig matches the variables that an image's scripts read, and those that Kubernetes sets for a
	// service named kafka.
	noConfig = regexp.MustCompile(`^KAFKA_(OPTS|HOME|VERSION|PORT(_.*)?|SERVICE_.*|ENABLE_KRAFT|INITIAL_CONTROLLERS|` +
		`TLS_(.*CLIENT_AUTH|TYPE|TRUSTSTORE_FILE)|CERTIFICATE_PASSWORD|CLIENT_LISTENER_NAME|CREATE_TOPICS(_SEPARATOR)?|` +
		`(CLIENT|INTER_BROKER|CONTROLLER)_(USER|PASSWORD)S?)(_FILE)?$`)
	// separators undoes the way in which the images spell a config's name.
	separators = strings.NewReplacer("___", "-", "__", "_", "_", ".")
)

func (t *translation) readVariables() {
	for _, entry := range t.Environ {
		if variable, value, _ := strings.Cut(entry, "="); strings.TrimSpace(value) != "" {
			t.env[variable] = value
		}
	}
	t.bitnami = t.env["ALLOW_PLAINTEXT_LISTENER"] != ""
	for _, variable := range slices.Sorted(maps.Keys(t.env)) {
		rest, ok := strings.CutPrefix(variable, "KAFKA_")
		if !ok || noConfig.MatchString(variable) || t.env["KAFKA_CFG_"+rest] != "" {
			continue
		}
		rest, ofBitnami := strings.CutPrefix(rest, "CFG_")
		t.bitnami = t.bitnami || ofBitnami
		name := separators.Replace(strings.ToLower(rest))
		t.origins[name] = variable
		t.node.SuggestKafka(name, strings.TrimSpace(t.env[variable]), variable)
	}
	switch t.get(config.AuthorizerClass) {
	case "kafka.security.authorizer.AclAuthorizer", "kafka.security.auth.SimpleAclAuthorizer":
		t.node.Kafka[config.AuthorizerClass] = config.StandardAuthorizer // ZooKeeper's authorizers have the same rules.
	}
}

// checkRemaining rejects the security configs that nothing has translated, and drops unknown ones, as
// Kafka does.
func (t *translation) checkRemaining(all listeners) {
	var unknown []string
	if t.env["CLUSTER_ID"] != "" {
		unknown = append(unknown, "CLUSTER_ID")
	}
	for _, name := range slices.Sorted(maps.Keys(t.node.Kafka)) {
		switch _, known := config.Brokers.Lookup(name); {
		case misplaced(name, t.get(name), all):
			unknown = append(unknown, t.origin(name))
			t.take(name)
		case strings.HasSuffix(name, "."+config.MaxReauthenticated) && t.get(name) != "0":
			t.reject("%s can't be honoured for one listener: set %s for all", t.origin(name), t.variable(config.MaxReauthenticated))
			t.take(name)
		case config.IsRefusedSecurity(name, t.get(name)):
			t.reject("%s can't be honoured, so the node would be less protected than it says: remove it, "+
				"and use passwords, certificates or KAFKA_SASL_OAUTHBEARER_JWKS_ENDPOINT_URL (docs/compose.md)", t.origin(name))
			t.take(name)
		case !known && t.origins[name] != "":
			unknown = append(unknown, t.origin(name))
			t.take(name)
		}
	}
	if len(unknown) > 0 {
		t.warnings = append(t.warnings, "these variables have no effect in Chronik: "+strings.Join(unknown, ", "))
	}
}

// misplaced reports whether a config can safely be ignored: it is not a Kafka broker config, although published files
// set it, and the listeners already provide the security that it asks for.
func misplaced(name, value string, all listeners) bool {
	switch name {
	case "security.protocol":
		return all.any(func(p config.Protocol) bool { return strings.EqualFold(string(p), value) })
	case "sasl.mechanism":
		return all.any(config.Protocol.SASL)
	case "ssl.enabled.mechanisms":
		return all.any(config.Protocol.TLS)
	}
	return false
}
