package config

import (
	_ "embed"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
)

// kafkaTable lists the configs of Apache Kafka 4.4.0, one a line. Its columns, separated by tabs,
// are the kind (broker, topic or group), name, type, default, accepted values, and flags: i for an
// internal config, d for a broker config that can be changed at run time. It is the output of
// testdata/KafkaConfigs.java:
//
//	java -Dorg.slf4j.simpleLogger.defaultLogLevel=error -cp 'LIBS/*' testdata/KafkaConfigs.java >kafka.tsv
//
//go:embed kafka.tsv
var kafkaTable string

// kafkaDef is a config as Kafka defines it.
type kafkaDef struct {
	kind string
	Def
	dynamic bool
}

// password is the type of Kafka's configs that are secrets.
const password Type = 9

var kafkaTypes = map[string]Type{"BOOLEAN": Boolean, "STRING": String, "INT": Int, "SHORT": Short, "LONG": Long,
	"DOUBLE": Double, "LIST": List, "CLASS": 8, "PASSWORD": password}

// kafkaDefs reads kafkaTable.
func kafkaDefs() (defs []kafkaDef) {
	for line := range strings.Lines(kafkaTable) {
		f := strings.Split(strings.TrimRight(line, "\n"), "\t")
		d := kafkaDef{kind: f[0], Def: Def{Name: f[1], Type: kafkaTypes[f[2]], Default: f[3],
			Internal: strings.Contains(f[5], "i")}, dynamic: strings.Contains(f[5], "d")}
		if d.Default == "null" {
			d.Default, d.NullDefault = "", true
		}
		d.Min, d.Max = limits(d.Type)
		d.parseValid(f[4])
		defs = append(defs, d)
	}
	return defs
}

// parseValid reads Kafka's description of the accepted values: [1,...,9] for numbers, [a, b] for
// names.
func (d *Def) parseValid(valid string) {
	open, end := strings.Index(valid, "["), strings.LastIndex(valid, "]")
	if open < 0 || end < open {
		return
	}
	inside := valid[open+1 : end]
	switch d.Type {
	case Int, Short, Long, Double:
		least, most, _ := strings.Cut(inside, ",...")
		d.Min, _ = strconv.ParseFloat(least, 64)
		if most = strings.TrimPrefix(most, ","); most != "" {
			d.Max, _ = strconv.ParseFloat(most, 64)
		}
		if strings.HasSuffix(valid, "or -1") {
			d.Min = -1
		}
	case String, List:
		if !strings.Contains(inside, ":") && !strings.HasPrefix(valid, "(") { // not a pattern or a case-insensitive list
			d.OneOf = strings.Split(inside, ", ")
		}
	}
}

// The documentation of the configs that would protect a listener.
const (
	refusedDoc = "Rejected, because it would provide no security. Chronik configures authentication and authorization differently."
	refusedSSL = "Rejected: configure TLS certificates with `--certs-dir`."
)

// ofTLS reports whether a security config (see ofSecurity) concerns certificates.
func ofTLS(name string) bool {
	return strings.HasPrefix(name, "ssl.") || strings.Contains(name, ".ssl.")
}

// inertDefs returns Kafka's configs of one kind that are not in own, the table of those that
// Chronik implements. They are accepted, stored and shown, but change nothing.
func inertDefs(kind string, own []*Def) (defs []*Def) {
	have := map[string]bool{}
	for _, d := range own {
		have[d.Name] = true
	}
	all, brokers := kafkaDefs(), map[string]bool{}
	for _, k := range all {
		brokers[k.Name] = brokers[k.Name] || k.kind == "broker"
	}
	for _, k := range all {
		if k.kind != kind || have[k.Name] {
			continue
		}
		d := k.Def
		d.Inert, d.Secret = true, d.Type == password
		if kind == "group" && brokers["group."+d.Name] {
			d.Synonyms = syn("group." + d.Name)
		}
		if kind == "broker" && ofSecurity(d.Name) {
			d.Doc, d.Security = refusedDoc, true
			if ofTLS(d.Name) {
				d.Doc = refusedSSL
			}
		} else {
			d.Doc = "Without effect: " + whyInert(d.Name) + "."
		}
		defs = append(defs, &d)
	}
	return defs
}

// inertReasons says why a config of Kafka's changes nothing here, by the beginning of its name. The
// longest match counts.
var inertReasons = map[string]string{
	"": "Chronik has no equivalent setting",

	"add.partitions.to.txn.": "a transaction's first batch in a partition waits up to 10 seconds for the coordinator",
	"transaction.abort.":     "a transaction is aborted as soon as it times out",
	"transaction.partition.": "a partition always verifies a new transaction with the coordinator",
	"transaction.two.phase.": "two-phase commit is not supported yet",
	"transaction.state.log.": "the topic gets one replica on each node, three at most, and every record is on the disks of a majority",
	"group.share.":           inPartitions, "share.": inPartitions, "group.share.dlq.": noClasses, "share.assign": oneAssignor,
	"group.share.assign": oneAssignor, "group.share.min.assign": oneAssignor, "group.share.max.assign": oneAssignor,
	"group.streams.": stickyOnly, "streams.": stickyOnly, "group.streams.topology.": noClasses,
	"follower.fetch.last.tiered.": "a new replica never copies records that are in object storage", "remote.": noTiers,
	"alter.log.dirs.": fixedQuotas, "client.quota.": fixedQuotas, "controller.quota.": fixedQuotas, "quota.": fixedQuotas,
	"replication.quota.": "the replication throttle has a fixed window",

	"broker.heartbeat.": noRoles, "broker.session.": noRoles, "controller.": noRoles, "initial.broker.": noRoles, "metadata.": noRoles,
	"process.roles": noRoles, "server.max.": noRoles, "inter.broker.": noRoles, "internal.metadata.": noRoles, "early.start.": noRoles,
	"num.replica.": byRaft, "replica.": byRaft, "unclean.": byRaft,
	"controlled.shutdown.": "a node always transfers leadership when it shuts down",

	"background.threads": noPools, "num.io.threads": noPools, "num.network.threads": noPools, "num.recovery.threads.": noPools,
	"group.coordinator.threads": noPools, "group.coordinator.background.threads": noPools,
	"queued.max.": "a node stops reading from its clients while their requests use up --request-memory",
	"socket.":     "the operating system sizes socket buffers",

	"alter.config.policy.": noPolicies, "create.topic.policy.": noPolicies, "group.consumer.assignor.": noClasses,
	"kafka.metrics.": metrics, "metric": metrics, "telemetry.": metrics,
	configProviders:           "only the file of --config can enable config providers",
	"log.flush.":              "the write-ahead log has the checkpoints",
	"cordoned.":               "a node has one data directory",
	"log.dir.failure.":        "a node has one data directory, and stops if that fails",
	"group.consumer.":         "a new assignment is computed at once",
	"consumer.assignment.":    "a new assignment is computed at once",
	"max.decompressed.":       "a batch may decompress to 1 GiB, a record to 64 MiB",
	"max.incremental.fetch.":  "a node keeps 2,000 fetch sessions, and more above 4 GiB of memory",
	"max.connections.per.ip.": "--max-connections-per-addr applies to all addresses",
	"listener.security.":      "listener protocols are set in --kafka-addr",
}

const (
	inPartitions = "each partition stores its own share group state"
	oneAssignor  = "share groups have one assignor, which runs at once"
	stickyOnly   = "streams groups have one assignor, which runs at once"
	noTiers      = "tiered storage is built in, and sizes itself; --remote-url names the bucket"
	fixedQuotas  = "quota accounting is not configurable"
	noRoles      = "all nodes are brokers, and the metadata quorum's voters are chosen at bootstrap (--peers)"
	byRaft       = "replication uses Raft (--election-timeout, --heartbeat-interval)"
	noPools      = "there are no thread pools to size"
	noClasses    = "Java classes can't be loaded"
	noPolicies   = "topic policies replace these plugins, which prevent startup"
	metrics      = "metrics are served over HTTP (--admin-addr)"
)

func whyInert(name string) string {
	why, length := inertReasons[""], 0
	for prefix, reason := range inertReasons {
		if len(prefix) > length && strings.HasPrefix(name, prefix) {
			why, length = reason, len(prefix)
		}
	}
	return why
}

// supportedSecurity are the security configs that take effect.
var supportedSecurity = namesOf(slices.Concat(accessDefs(), oauthDefs(), kerberosDefs()))

// ofSecurity reports whether a broker config, Kafka's or a plugin's, makes an operator believe that
// a listener is protected. Kafka accepts such configs for a single listener too, behind the prefix
// listener.name.NAME.
func ofSecurity(name string) bool {
	if slices.Contains(supportedSecurity, name) || isAuthTimer(name) {
		return false
	}
	if rest, ok := strings.CutPrefix(name, "listener.name."); ok {
		return strings.Contains(rest, ".ssl.") || strings.Contains(rest, ".sasl.") || strings.Contains(rest, "principal.builder")
	}
	for _, prefix := range []string{"ssl.", "sasl.", "delegation.token.", "authorizer.", "principal.builder.",
		"security.", "super.users", "allow.everyone.", "connections.max.reauth."} {
		if strings.HasPrefix(name, prefix) {
			return true
		}
	}
	return false
}

// authTimers are the prefixes of the configs that only set the timing of Kerberos, of delegation tokens, or of a
// broker's own SASL login. They protect nothing, and a node never logs in to a KDC itself.
var authTimers = []string{
	"sasl.kerberos.min.time.", "sasl.kerberos.ticket.renew.",
	"sasl.login.connect.timeout.", "sasl.login.read.timeout.", "sasl.login.refresh.", "sasl.login.retry.",
	"sasl.oauthbearer.assertion.claim.exp.", "sasl.oauthbearer.assertion.claim.nbf.",
	"delegation.token.expiry.", "delegation.token.max.lifetime.",
}

// isAuthTimer reports whether a config is one of authTimers, with or without a listener's prefix.
func isAuthTimer(name string) bool {
	return slices.ContainsFunc(authTimers, func(prefix string) bool { return strings.Contains(name, prefix) })
}

// protects reports whether the value of a security config (see ofSecurity) asks for protection. Some values do not,
// such as ssl.client.auth=none.
func protects(name, value string) bool {
	value = strings.TrimSpace(value)
	switch name {
	case "ssl.client.auth":
		return !strings.EqualFold(value, "none") && value != ""
	case "security.inter.broker.protocol":
		return !strings.EqualFold(value, "PLAINTEXT") && value != ""
	case "connections.max.reauth.ms":
		return value != "0" && value != ""
	}
	return value != ""
}

// refuseSecurity returns an error for a config that asks for protection, because its operator would
// believe that an open listener is protected. The error does not repeat the value, which may be a
// secret.
func refuseSecurity(name, value string) error {
	if !ofSecurity(name) || !protects(name, value) {
		return nil
	}
	return &Error{Name: name, kind: ErrInvalidValue, Reason: fmt.Sprintf("%s has no effect here, so that listeners would be less protected than it says: "+
		"remove it, and %s", clip(name), securityReplacement(name))}
}

// removedNames are broker configs that Kafka had in version 2.8 or later and no longer has in 4.4.
// Configuration files still contain them.
const removedNames = `
advertised.host.name advertised.port auto.include.jmx.reporter broker.id.generation.enable control.plane.listener.name
controlled.shutdown.max.retries controlled.shutdown.retry.backoff.ms delegation.token.master.key eligible.leader.replicas.enable
group.coordinator.new.enable group.share.enable group.share.max.groups host.name inter.broker.protocol.version
leader.imbalance.per.broker.percentage log.message.downconversion.enable log.message.format.version log.message.timestamp.difference.max.ms
metadata.log.segment.min.bytes offsets.commit.required.acks password.encoder.cipher.algorithm password.encoder.iterations
password.encoder.key.length password.encoder.keyfactory.algorithm password.encoder.old.secret password.encoder.secret port
quota.consumer.default quota.producer.default reserved.broker.max.id zookeeper.clientCnxnSocket zookeeper.connect
zookeeper.connection.timeout.ms zookeeper.max.in.flight.requests zookeeper.metadata.migration.enable
zookeeper.metadata.migration.min.batch.size zookeeper.session.timeout.ms zookeeper.set.acl zookeeper.ssl.cipher.suites
zookeeper.ssl.client.enable zookeeper.ssl.crl.enable zookeeper.ssl.enabled.protocols zookeeper.ssl.endpoint.identification.algorithm
zookeeper.ssl.keystore.location zookeeper.ssl.keystore.password zookeeper.ssl.keystore.type zookeeper.ssl.ocsp.enable zookeeper.ssl.protocol
zookeeper.ssl.truststore.location zookeeper.ssl.truststore.password zookeeper.ssl.truststore.type zookeeper.sync.time.ms`

// removedDefs returns definitions of removedNames. They are accepted in files and flags, but not
// listed. Only inter.broker.protocol.version is listed, because consoles derive the cluster's
// version from it.
func removedDefs() (defs []*Def) {
	for _, name := range strings.Fields(removedNames) {
		d := &Def{Name: name, Type: String, NullDefault: true, Inert: true, Internal: true, Doc: "Without effect: it was removed from Kafka."}
		d.removed = true
		d.Secret, d.Security = strings.Contains(name, "secret") || strings.Contains(name, "password"), ofSecurity(name)
		if strings.HasPrefix(name, "zookeeper.") {
			d.Doc = "Without effect: it was removed from Kafka. Nodes find each other through --peers."
		}
		if name == "inter.broker.protocol.version" {
			d.Internal, d.NullDefault, d.Default = false, false, "4.4"
			d.Doc = "Without effect: admin UIs read it as the cluster's version."
		}
		defs = append(defs, d)
	}
	return defs
}

// unlimited is the default of Kafka's limits on connections.
const unlimited = math.MaxInt32
