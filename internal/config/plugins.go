package config

import "strings"

// This file says what replaces Kafka's plugins, which are Java classes that a node can't load.

const (
	builtInTiers   = "tiered storage is built in: give its bucket with --remote-url"
	builtInMetrics = "Prometheus metrics are served at --admin-addr"
	builtInBalance = "the cluster balances its partitions by itself (" + PartitionBalance + ")"
)

// pluginReplacements has the replacements for the configs of common plugins, by the beginning of their names. No
// prefix begins with another.
var pluginReplacements = map[string]string{
	"rsm.config.":                builtInTiers,
	"rlmm.config.":               builtInTiers,
	"remote.log.":                builtInTiers,
	"confluent.tier.":            builtInTiers,
	"confluent.metrics.":         builtInMetrics,
	"confluent.telemetry.":       builtInMetrics,
	"kafka.csv.metrics.":         builtInMetrics,
	"prometheus.metrics.":        builtInMetrics,
	"confluent.balancer.":        builtInBalance,
	"cruise.control.":            builtInBalance,
	"confluent.cluster.link.":    "cluster links are built in: see --links-dir and chronik link",
	"confluent.schema.registry.": "a schema registry is built in: see --schema-registry-addr",
	configProviders + ".":        "only the file of --config can enable config providers",
	"client.quota.callback.":     "set quotas with chronik quota",
}

// pluginReplacement returns what replaces a name that is not one of Kafka's broker configs, or "" if that is unknown.
func pluginReplacement(name string) string {
	for prefix, replacement := range pluginReplacements {
		if strings.HasPrefix(name, prefix) {
			return replacement
		}
	}
	return ""
}

// securityReplacement returns what to do instead of a security config that is rejected (see ofSecurity).
func securityReplacement(name string) string {
	switch {
	case strings.HasSuffix(name, "ssl.principal.mapping.rules"):
		return "give the same rules with --certificate-names, and the node's certificates with --certs-dir"
	case strings.Contains(name, "ssl.truststore."):
		return "give the node its certificates with --certs-dir, and another CA for clients with --client-ca"
	case ofTLS(name):
		return "give the node its certificates with --certs-dir"
	case strings.Contains(name, ".gssapi."), strings.Contains(name, "sasl.kerberos."):
		return "give the node its keytab with --kerberos-keytab, and set " + KerberosService + " and " + KerberosRules + " for all listeners"
	case name == "security.inter.broker.protocol":
		return "give the nodes certificates with --certs-dir, which enables mTLS between them"
	case strings.Contains(name, "principal.builder."):
		return "map certificates to users with --certificate-names, or enable authentication with " +
			"--kafka-addr sasl_ssl://host:port (--bootstrap-user-file)"
	}
	return "enable authentication with --kafka-addr sasl_ssl://host:port (--bootstrap-user-file)"
}
