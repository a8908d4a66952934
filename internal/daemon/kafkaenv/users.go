package kafkaenv

import (
	"cmp"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/chronik-go/chronik/internal/auth"
	"github.com/chronik-go/chronik/internal/auth/jaas"
	"github.com/chronik-go/chronik/internal/config"
)

// scramFile has the value of each --add-scram that the image's kafka-storage was given, one a line.
const scramFile = "/etc/kafka/scram-users"

// admission says who may authenticate on a listener, apart from the users with passwords.
type admission struct {
	mechanisms string
	// keytab, service and rules configure Kerberos.
	keytab, service, rules string
}

// admitUsers sets the node's users and SASL mechanisms. Kafka configures them per listener, but Chronik shares them
// between all listeners, so the listeners must agree.
func (t *translation) admitUsers(all listeners) {
	// Kafka's nodes log in to each other with these. joinQuorum has asked for certificates instead.
	t.take("sasl.mechanism.inter.broker.protocol")
	t.take("sasl.mechanism.controller.protocol")
	t.takeOwn(all.controller, config.SASLMechanisms)
	t.takeJAAS(all.controller)
	general := jaas.Tokens(t.take("sasl.jaas.config"))

	var users map[string]string
	var shared admission
	var first string
	for _, l := range all.clients {
		offered := admission{mechanisms: t.mechanisms(l)}
		offered.service, offered.rules = t.takeKerberos(l)
		jaas := t.takeJAAS(l)
		if !l.protocol.SASL() {
			continue
		}
		admitted, key := t.loginsOf(l, jaas, general)
		offered.keytab = key.keytab
		offered.service = cmp.Or(key.service, offered.service) // Kafka accepts the tickets for its principal.
		if first == "" {
			first = l.name
			users = admitted
			shared = offered
		} else if offered != shared || !maps.Equal(admitted, users) {
			t.reject("the listeners %s and %s differ in their users, SASL mechanisms or Kerberos settings, but here every user can "+
				"authenticate on each: give both the same", first, l.name)
		}
	}
	if first == "" {
		if t.secret("KAFKA_CLIENT_USERS") != "" {
			t.warnings = append(t.warnings, "KAFKA_CLIENT_USERS has no effect, because no listener in "+t.variable("listeners")+" requires authentication")
		}
		return
	}
	if shared.mechanisms != "" {
		t.node.Kafka[config.SASLMechanisms] = shared.mechanisms
	}
	t.enableKerberos(shared)
	t.node.Users = t.checkedUsers(users, t.bitnamiUsers())
	t.InitialUsers = t.checkedUsers(t.scramUsers())
	otherWayIn := all.any(func(p config.Protocol) bool { return !p.SASL() })
	externalUsers := t.node.TakesTokens() || t.node.Kerberos.Keytab != ""
	if len(t.node.Users)+len(t.InitialUsers) == 0 && t.node.BootstrapUserFile == "" && !externalUsers && (!otherWayIn || t.bitnami) {
		t.reject("the listener %s requires authentication, but there is no user: set KAFKA_CLIENT_USERS and "+
			"KAFKA_CLIENT_PASSWORDS, or CHRONIK_BOOTSTRAP_USER_FILE", first)
	}
}

// checkedUsers merges passwords by name, and refuses those that are not valid.
func (t *translation) checkedUsers(sources ...map[string]string) map[string]string {
	all := map[string]string{}
	for _, users := range sources {
		maps.Copy(all, users)
	}
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if password := all[name]; auth.CheckUserName(name) != nil || password == "" || strings.Contains(password, "${") {
			t.reject("the user %q needs a valid name, and the password itself: ${…} is not replaced", name)
		}
	}
	return all
}

// mechanisms returns a listener's SASL mechanisms, sorted and separated by commas.
func (t *translation) mechanisms(l listener) string {
	value := cmp.Or(t.takeOwn(l, config.SASLMechanisms)[config.SASLMechanisms], t.get(config.SASLMechanisms))
	if value == "" && t.bitnami {
		value = "PLAIN,SCRAM-SHA-256,SCRAM-SHA-512"
	}
	return strings.Join(slices.Sorted(slices.Values(list(value))), ",")
}

// takeJAAS returns the tokens of a listener's own configurations.
func (t *translation) takeJAAS(l listener) (tokens []string) {
	for _, mechanism := range []string{"plain", "scram.sha.256", "scram.sha.512", "oauthbearer", "gssapi"} {
		name := mechanism + ".sasl.jaas.config"
		tokens = append(tokens, jaas.Tokens(t.takeOwn(l, name)[name])...)
	}
	return tokens
}

// loginsOf returns the users and the keytab in a listener's own JAAS configuration, or else in the JAAS file, or else in
// general, which has the tokens of sasl.jaas.config.
func (t *translation) loginsOf(l listener, tokens, general []string) (map[string]string, serviceKey) {
	// Bitnami's image writes this file from its variables, so KAFKA_OPTS may name it although it is missing.
	const generated = "/opt/bitnami/kafka/config/kafka_jaas.conf"
	path := t.existing(generated, "/bitnami/kafka/config/kafka_jaas.conf")
	java := t.javaProperties()
	if named := java.jaasFile(); named != "" && named != generated {
		path = named
	}

	var properties javaProperties // Java replaces them in the file, but Kafka does not in its configs.
	if len(tokens) == 0 && path != "" {
		tokens = jaas.Section(jaas.Tokens(t.readSecret(path, "KAFKA_OPTS")), strings.ToLower(l.name)+".KafkaServer", "KafkaServer")
		properties = java
	}
	if len(tokens) == 0 {
		tokens = general
		properties = nil
	}

	users, key, err := jaasLogins(tokens, properties)
	if err != nil {
		t.reject("the JAAS configuration of the listener %s: %v", l.name, err)
	}
	return users, key
}

// bitnamiUsers returns the users in KAFKA_CLIENT_USERS with their passwords. It does not create the Bitnami image's
// default user, whose password is public.
func (t *translation) bitnamiUsers() map[string]string {
	separator := func(r rune) bool { return strings.ContainsRune(",; ", r) }
	names := strings.FieldsFunc(t.secret("KAFKA_CLIENT_USERS"), separator)
	passwords := strings.FieldsFunc(t.secret("KAFKA_CLIENT_PASSWORDS"), separator)
	if len(names) != len(passwords) {
		t.reject("KAFKA_CLIENT_PASSWORDS needs one password for each name in KAFKA_CLIENT_USERS")
		return nil
	}
	users := map[string]string{}
	for i, name := range names {
		users[name] = passwords[i]
	}
	return users
}

var addScram = regexp.MustCompile(`^SCRAM-SHA-\d+=\[name="?([^,"]+)"?,(?:iterations=\d+,)?password="?([^,"]+)"?(?:,iterations=\d+)?\]$`)

func (t *translation) scramUsers() map[string]string {
	path := t.existing(scramFile)
	if path == "" {
		return nil
	}
	users := map[string]string{}
	for line := range strings.Lines(t.readSecret(path, "--add-scram")) {
		if m := addScram.FindStringSubmatch(strings.TrimSpace(line)); m != nil {
			users[m[1]] = m[2]
		} else {
			t.reject("kafka-storage: write --add-scram as SCRAM-SHA-512=[name=NAME,password=PASSWORD]")
		}
	}
	return users
}
