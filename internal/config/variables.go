package config

import (
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
)

// This file handles the environment variables that look like settings, and that a node does not read. One that is about
// protection or about the safety of records stops the node, as it would as a flag. The others get a warning, because
// an environment is shared with other programs.

// commandVariables are read by the chronik commands.
var commandVariables = []string{
	"CHRONIK_BROKERS", "CHRONIK_CLIENT_CERTS_DIR", "CHRONIK_USER", "CHRONIK_PASSWORD_FILE", "CHRONIK_TOKEN_FILE",
	"CHRONIK_PROFILE", "CHRONIK_PROFILES_DIR", "CHRONIK_REGISTRY",
}

var (
	// vitalName matches the names of settings, in upper case and however they are misspelt, without which a node would be
	// open, or could lose records.
	vitalName = regexp.MustCompile(`CERT|TLS|SSL|SASL|SCRAM|AUTH|SECUR|ENCRYPT|ACCESS|TRUST|AUDIT|OIDC|KERBEROS|KEYTAB|` +
		`KEYSTORE|PASSWORD|TOKEN|USER|_ACLS?(_|$)|_CA(_|$)|LISTENER|KAFKA_?ADDR|CONFIG|PEER|DATA_?DIR|RETENTION|` +
		`REMOTE_?URL|REPLICATION`)
	// serviceVariable matches NAME=value as Kubernetes sets it for each service, and Docker for a linked container.
	serviceVariable = regexp.MustCompile(`^\w*(_SERVICE_(HOST|PORT\w*)=|_PORT_\d+_\w+=|_PORT=(tcp|udp|sctp)://|_NAME=/|_ENV_\w+=)`)
)

// unknownVariables reports variables with Chronik's prefix that are no settings, and returns the warnings.
func (n *Node) unknownVariables(env map[string]string) (warnings []string) {
	for _, name := range slices.Sorted(maps.Keys(env)) {
		switch value := strings.TrimSpace(env[name]); {
		case slices.Contains(commandVariables, name):
		case value != "" && vitalName.MatchString(name) && !serviceVariable.MatchString(name+"="+value):
			n.problem("", "the environment variable %s is no setting, so the node could be less safe than it says: "+
				"correct its name (--help lists them), or unset it", name)
		default:
			warnings = append(warnings, "the environment variable "+name+" is ignored: Chronik has no such setting")
		}
	}
	return warnings
}

// kafkaVariables reports the variables by which Kafka's container images set a broker config, such as
// KAFKA_NUM_PARTITIONS, and returns the warnings. It is for a node without --kafka-env.
func (n *Node) kafkaVariables(environ []string) (warnings []string) {
	var vital []string
	for _, e := range slices.Sorted(slices.Values(environ)) {
		variable, value, _ := strings.Cut(e, "=")
		rest, ok := strings.CutPrefix(variable, "KAFKA_")
		if !ok || serviceVariable.MatchString(e) {
			continue
		}

		name := strings.ToLower(strings.ReplaceAll(strings.TrimPrefix(rest, "CFG_"), "_", "."))
		if !n.given["kafka-env"] && isVitalConfig(name, strings.TrimSpace(value)) {
			vital = append(vital, variable)
			continue
		}
		if _, known := Brokers.Lookup(name); !known || name == "port" {
			continue
		}

		instead := name + " in " + settingNamed(kafkaSetting).env()
		if flag, own := ownFlags[name]; own {
			instead = settingNamed(flag).env()
		}
		warnings = append(warnings,
			fmt.Sprintf("the environment variable %s is ignored: set %s, or have Kafka's variables read "+
				"with --kafka-env", variable, instead))
	}

	if len(vital) > 0 {
		n.problem("kafka-env", "missing: the node would ignore %s, and could be open or lose records. Add --kafka-env "+
			"to obey Kafka's variables, or --kafka-env=false if they are meant for another program", strings.Join(vital, ", "))
	}
	return warnings
}

// securedListener matches a value of listeners, or of listener.security.protocol.map, that asks for TLS or SASL. The
// entries such as SSL:SSL in Kafka's default map ask for nothing.
var (
	securedListener = regexp.MustCompile(`(?i)(SSL|SASL_PLAINTEXT)(://|\s*(,|$))`)
	defaultProtocol = regexp.MustCompile(`(?i)\b(SSL:SSL|SASL_SSL:SASL_SSL|SASL_PLAINTEXT:SASL_PLAINTEXT)\b`)
)

// isVitalConfig reports whether a node that ignores a broker config would be open, or could lose records.
func isVitalConfig(name, value string) bool {
	switch name {
	case "listeners", "advertised.listeners", protocolMap:
		return securedListener.MatchString(defaultProtocol.ReplaceAllString(value, ""))
	case quorumVoters, quorumServers:
		return len(SplitList(value)) > 1
	case "log.dirs", "log.cleanup.policy", "log.retention.ms", "log.retention.minutes", "log.retention.hours":
		return value != ""
	case "client.users", "tls.client.auth": // Bitnami's image has these.
		return protects("ssl.client.auth", value)
	case SuperUsers, AllowWithoutACL: // They only grant.
		return false
	}

	_, known := Brokers.Lookup(name)
	security := ofSecurity(name) || slices.Contains(supportedSecurity, name)
	return security && protects(name, value) && (known || strings.HasPrefix(name, "listener.name."))
}
