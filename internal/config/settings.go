package config

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
)

// setting is a node setting. Its flag, its CHRONIK_ variable and its config file key share one name.
type setting struct {
	name   string // of the flag and of the file's key
	kind   string // the form of a value, for the help; "" for a switch
	usage  string
	limits string // the accepted numbers, for the reference; "" if the setting has no such limits
	set    func(n *Node, value string) error
	get    func(n *Node) string
	// join merges the value of a repeated flag with its earlier value. If join is nil, the last value wins.
	join  func(n *Node, value string) string
	check func(n *Node) string // returns the problem with the value in force, or ""; nil accepts every value that set can read
}

// env is the setting's variable: CHRONIK_NODE_ID for node-id.
func (s setting) env() string {
	return envPrefix + strings.ToUpper(strings.ReplaceAll(s.name, "-", "_"))
}

const envPrefix = "CHRONIK_"

// kafkaSetting is the name of the setting that holds all broker configs. In the config file it is a TOML table.
const kafkaSetting = "kafka-config"

func settings() []setting {
	return slices.Concat(clusterSettings(), kerberosSettings(), oidcSettings(), remoteSettings(), linkSettings(), limitSettings())
}

// settingNamed returns a setting that exists.
func settingNamed(name string) setting {
	all := settings()
	return all[slices.IndexFunc(all, func(s setting) bool { return s.name == name })]
}

func clusterSettings() []setting {
	return []setting{
		integer("node-id", "this node's id, 0 or greater; required with --peers", 0, 0, func(n *Node) *int32 { return &n.NodeID }).
			checked("", nil), // Validate checks whether the node needs an id.
		{name: "peers", kind: "id@host:port,...",
			usage: "the cluster's initial members, for example 1@h1:5001,2@h2:5001,3@h3:5001; may include this node",
			set:   func(n *Node, v string) (err error) { n.Peers, err = parsePeers(v); return err },
			get:   func(n *Node) string { return n.Peers.String() }},
		text("raft-addr", "host:port",
			"the listen address for inter-node traffic, for example 0.0.0.0:5001; required with --peers",
			func(n *Node) *string { return &n.RaftAddr }),
		text("advertised-raft-addr", "host:port",
			"the address advertised to other nodes; defaults to this node's entry in --peers, or else --raft-addr",
			func(n *Node) *string { return &n.AdvertisedRaftAddr }),
		text("kafka-addr", "host:port", "the listen address for Kafka clients, optionally after plaintext://, ssl://, "+
			"sasl_plaintext:// or sasl_ssl://; repeat it for multiple listeners, with options "+
			"such as ?name=public&advertised=host:port", func(n *Node) *string { return &n.KafkaAddr }).
			joined(addListeners),
		text("advertised-kafka-addr", "host:port",
			"the address advertised to clients of the first listener; defaults to its address in --kafka-addr",
			func(n *Node) *string { return &n.AdvertisedKafkaAddr }),
		boolean("one-address", "single-endpoint (proxy) mode, for clients that can reach only one address: "+
			"advertise one node as the leader of every partition and forward requests to the actual leaders",
			func(n *Node) *bool { return &n.ProxyMode }),
		text("certs-dir", "dir", "the directory with the node's TLS certificates (see chronik cert); "+
			"enables mTLS between nodes and on listeners without a protocol", func(n *Node) *string { return &n.CertsDir }),
		text("client-ca", "file",
			"the CA certificates for verifying client certificates; defaults to ca.crt in --certs-dir",
			func(n *Node) *string { return &n.ClientCA }),
		word("peer-tls", "value", "mTLS between nodes: off, optional or required; defaults to required with --certs-dir",
			func(n *Node) *string { return &n.PeerTLS }),
		{name: "peer-names", kind: "id@name,...",
			usage: "the name in each node's certificate, for certificates not issued by chronik cert",
			set:   func(n *Node, v string) (err error) { n.PeerNames, err = parsePeers(v); return err },
			get:   func(n *Node) string { return n.PeerNames.String() }},
		text("certificate-names", "rules", "rules that map a client certificate's subject to a principal name, as in "+
			"Kafka's ssl.principal.mapping.rules; by default the name is the subject",
			func(n *Node) *string { return &n.CertificateNames }),
		text("admin-addr", "host:port",
			"the HTTP listen address for the web console, metrics, and health and readiness checks; an empty value disables them",
			func(n *Node) *string { return &n.AdminAddr }),
		word("metrics-access", "who", "who may read metrics: everyone, users, admins, or local (users, plus any "+
			"client on this machine); the default depends on --certs-dir, --admin-addr and the listeners",
			func(n *Node) *string { return &n.MetricsAccess }),
		text("metrics-token-file", "file", "a file with a bearer token that grants access to metrics only",
			func(n *Node) *string { return &n.MetricsTokenFile }),
		optionalBoolean("trust-local", "allow clients on this machine to use the console, metrics and pprof without "+
			"authentication, where other settings permit; defaults to true if all listeners are plaintext",
			func(n *Node) **bool { return &n.TrustLocal }),
		word("console-access", "who", "who may use the web console on --admin-addr: everyone, users (authenticated) "+
			"or off; defaults to everyone with --trust-local, a loopback --admin-addr and a plaintext "+
			"--kafka-addr, and otherwise to users", func(n *Node) *string { return &n.ConsoleAccess }),
		text("cluster-name", "name", "the name that the web console shows for the cluster, such as production; give every node the same one",
			func(n *Node) *string { return &n.ClusterName }),
		text("schema-registry-addr", "host:port",
			"the HTTP listen address of the schema registry, such as localhost:8081; disabled by default",
			func(n *Node) *string { return &n.Registry.Addr }),
		word("schema-registry-access", "who", "who may use the schema registry: everyone or users (authenticated); "+
			"defaults to everyone if its clients can also reach a plaintext --kafka-addr, and otherwise to users",
			func(n *Node) *string { return &n.Registry.Access }),
		text("http-addr", "host:port", "the listen address of the HTTP API for producing, consuming and job queues, "+
			"such as localhost:8082; disabled by default", func(n *Node) *string { return &n.HTTP.Addr }),
		word("http-access", "who", "who may use --http-addr: everyone or users (authenticated); "+
			"defaults to everyone if its clients can also reach a plaintext --kafka-addr, and otherwise to users",
			func(n *Node) *string { return &n.HTTP.Access }),
		word("http-cors-origins", "origins", "comma-separated origins of the web pages that may use --http-addr (CORS), "+
			"such as https://app.example.com; none by default", func(n *Node) *string { return &n.HTTPOrigins }).
			joined(func(n *Node, more string) string { return n.HTTPOrigins + "," + more }).checked("", checkOrigins),
		text("data-dir", "dir", "the node's data directory", func(n *Node) *string { return &n.DataDir }),
		text("bootstrap-user-file", "file",
			"a file with the initial administrators, one NAME:PASSWORD per line; they are created only once per cluster",
			func(n *Node) *string { return &n.BootstrapUserFile }),
		text("bootstrap-user-cert", "file", "the client certificate of the cluster's first administrator",
			func(n *Node) *string { return &n.BootstrapUserCert }),
		text("rack", "name", "this node's rack or availability zone, for rack-aware replica placement",
			func(n *Node) *string { return &n.Rack }),
		boolean("auto-create-topics", "create a missing topic automatically when a client requests it",
			func(n *Node) *bool { return &n.AutoCreateTopics }),
		integer("num-partitions", "the default partition count for new topics", 1, MaxPartitionsPerTopic,
			func(n *Node) *int32 { return &n.NumPartitions }),
		integer("replication-factor",
			"the default replication factor for new topics; 0 means three, or the number of nodes if that is lower", 0,
			math.MaxInt16,
			func(n *Node) *int16 { return &n.ReplicationFactor }),
		{name: kafkaSetting, kind: "name=value",
			usage: "set a Kafka broker config, for example log.retention.ms=1h; may be repeated", set: setKafka,
			get: func(*Node) string { return "" }},
		boolean("kafka-env", "read the environment variables of Kafka's container images, such as KAFKA_LISTENERS",
			func(n *Node) *bool { return &n.KafkaEnv }),
		oneOf("log-level", "level", "the minimum severity to log", []string{"debug", "info", "warn", "error"},
			func(n *Node) *string { return &n.LogLevel }).
			alias("warning", "warn"),
		text("audit-log", "file", "the audit log file, which records denied requests, authentications, and changes "+
			"that affect other clients; if unset, denials and changes go to the server log",
			func(n *Node) *string { return &n.AuditLog }),
		oneOf("log-format", "format", "the log output format", []string{"text", "json"},
			func(n *Node) *string { return &n.LogFormat }),
	}
}

// The bounds of flags that Kafka's configs stand for.
const (
	leastRequestBytes, mostRequestBytes = 1 << 20, 1 << 30
	leastIdleTimeout                    = time.Second
)

func limitSettings() []setting {
	return []setting{
		// A request must have room for the largest batch.
		size("max-request-bytes", "the maximum size of a Kafka request", leastRequestBytes, mostRequestBytes,
			func(n *Node) *int64 { return &n.Limits.MaxFrameBytes }),
		integer("max-connections", "the maximum number of Kafka client connections", 1, 0,
			func(n *Node) *int { return &n.Limits.MaxConnections }),
		integer("max-connections-per-addr", "the maximum number of Kafka client connections per IP address", 1, 0,
			func(n *Node) *int { return &n.Limits.MaxConnectionsPerAddr }),
		duration("idle-timeout", "close a Kafka connection after this long without a request; a connection that waits "+
			"for a response is not idle", leastIdleTimeout,
			func(n *Node) *time.Duration { return &n.Limits.IdleTimeout }),
		{name: "memory-limit", kind: "bytes", limits: span(MinMemory, 0, FormatBytes),
			usage: "the memory limit of the process; default limits shrink and grow with it; " +
				"defaults to the machine's memory or the cgroup limit" + unitsUsage,
			set: func(n *Node, v string) (err error) { n.Limits.MemoryLimit, err = ParseBytes(v); return err },
			get: func(n *Node) string {
				if n.Limits.MemoryLimit == 0 {
					return ""
				}
				return FormatBytes(n.Limits.MemoryLimit)
			}},
		size("request-memory",
			"the memory budget for in-flight requests; the node stops reading from clients while it is exhausted",
			16<<20, 0, func(n *Node) *int64 { return &n.Limits.RequestMemory }),
		// A file must have room for the largest entry and the headers of its records.
		size("wal-file-bytes", "the size of each write-ahead log file", 2*MaxBatchBytes, 0,
			func(n *Node) *int64 { return &n.Limits.WALFileBytes }),
		size("wal-max-bytes",
			"the soft limit on the size of the write-ahead log; exceeded only while partitions still need its entries",
			0, 0, func(n *Node) *int64 { return &n.Limits.WALMaxBytes }).
			checked("at least twice --wal-file-bytes",
				func(n *Node) string { return checkRange(n.Limits.WALMaxBytes, 2*n.Limits.WALFileBytes, 0) }),
		size("wal-cache-bytes", "the cache size for recent write-ahead log entries", 1<<20, 0,
			func(n *Node) *int64 { return &n.Limits.WALCacheBytes }),
		size("remote-memory", "with --remote-url: the memory budget for object storage uploads and downloads", 8<<20, 0,
			func(n *Node) *int64 { return &n.Limits.RemoteMemory }),
		integer("max-open-files", "the maximum number of open segment files", 16, 0,
			func(n *Node) *int { return &n.Limits.MaxOpenFiles }),
		duration("election-timeout",
			"how long a Raft follower waits to hear from its leader before it starts an election", 0,
			func(n *Node) *time.Duration { return &n.Limits.ElectionTimeout }).
			checked("at least three times --heartbeat-interval", checkElectionTimeout),
		duration("heartbeat-interval", "the interval between a Raft leader's heartbeats to its followers",
			10*time.Millisecond, func(n *Node) *time.Duration { return &n.Limits.HeartbeatInterval }),
	}
}

func checkElectionTimeout(n *Node) string {
	l := n.Limits
	if l.ElectionTimeout >= 3*l.HeartbeatInterval {
		return ""
	}
	return fmt.Sprintf("%s is too short: at least three times --heartbeat-interval %s, or followers will replace "+
		"healthy leaders", l.ElectionTimeout, l.HeartbeatInterval)
}

// joined returns a copy of the setting that merges repeated flags with join.
func (s setting) joined(join func(n *Node, value string) string) setting {
	s.join = join
	return s
}

// checked returns the setting with another check, for example one that depends on other settings.
func (s setting) checked(limits string, check func(*Node) string) setting {
	s.limits, s.check = limits, check
	return s
}

// alias returns the setting with another word for one of its values.
func (s setting) alias(other, value string) setting {
	set := s.set
	s.set = func(n *Node, v string) error {
		if strings.EqualFold(strings.TrimSpace(v), other) {
			v = value
		}
		return set(n, v)
	}
	return s
}

func text(name, kind, usage string, field func(*Node) *string) setting {
	return setting{name: name, kind: kind, usage: usage, get: func(n *Node) string { return *field(n) },
		set: func(n *Node, v string) error { *field(n) = strings.TrimSpace(v); return nil }}
}

// word returns a text setting whose value is converted to lower case.
func word(name, kind, usage string, field func(*Node) *string) setting {
	s := text(name, kind, usage, field)
	s.set = func(n *Node, v string) error { *field(n) = strings.ToLower(strings.TrimSpace(v)); return nil }
	return s
}

func oneOf(name, kind, usage string, values []string, field func(*Node) *string) setting {
	last := len(values) - 1
	accepts := strings.Join(values[:last], ", ") + " or " + values[last]
	return word(name, kind, usage+": "+accepts, field).checked("", func(n *Node) string {
		if slices.Contains(values, *field(n)) {
			return ""
		}
		return fmt.Sprintf("%q is not %s", *field(n), accepts)
	})
}

func boolean(name, usage string, field func(*Node) *bool) setting {
	return setting{name: name, usage: usage, get: func(n *Node) string { return strconv.FormatBool(*field(n)) },
		set: func(n *Node, v string) error {
			b, ok := parseBool(v)
			if !ok {
				return fmt.Errorf("%q is not true or false", v)
			}
			*field(n) = b
			return nil
		}}
}

// optionalBoolean returns a switch whose default depends on other settings. Its field is nil unless it was given.
func optionalBoolean(name, usage string, field func(*Node) **bool) setting {
	s := boolean(name, usage, func(n *Node) *bool {
		*field(n) = new(false)
		return *field(n)
	})
	s.get = func(n *Node) string {
		if *field(n) == nil {
			return ""
		}
		return strconv.FormatBool(**field(n))
	}
	return s
}

// integer returns a setting for a whole number of at most 32 bits, from least to most, or from least on if most is 0.
func integer[T int | int32 | int16](name, usage string, least, most int64, field func(*Node) *T) setting {
	return setting{name: name, kind: "int", usage: usage, limits: span(least, most,
		func(i int64) string { return strconv.FormatInt(i, 10) }),
		get:   func(n *Node) string { return strconv.Itoa(int(*field(n))) },
		check: func(n *Node) string { return checkRange(int64(*field(n)), least, most) },
		set: func(n *Node, v string) error {
			i, err := strconv.ParseInt(strings.TrimSpace(v), 10, 32)
			if err != nil || int64(T(i)) != i {
				return fmt.Errorf("%q is not a number in range", v)
			}
			*field(n) = T(i)
			return nil
		}}
}

func duration(name, usage string, least time.Duration, field func(*Node) *time.Duration) setting {
	return setting{name: name, kind: "duration", usage: usage, limits: "at least " + least.String(),
		get: func(n *Node) string { return field(n).String() },
		check: func(n *Node) string {
			if *field(n) < least {
				return fmt.Sprintf("%s is too short: at least %s", *field(n), least)
			}
			return ""
		},
		set: func(n *Node, v string) error {
			d, err := ParseDuration(v)
			if err == nil {
				*field(n) = d
			}
			return err
		}}
}

const unitsUsage = " (accepts the suffixes KiB, MiB, GiB, or decimal KB, MB, GB)"

// size returns a setting for a number of bytes from least to most, or from least on if most is 0. A unit may follow the
// number (ParseBytes).
func size(name, usage string, least, most int64, field func(*Node) *int64) setting {
	return setting{name: name, kind: "bytes", usage: usage + unitsUsage, limits: span(least, most, FormatBytes),
		get:   func(n *Node) string { return FormatBytes(*field(n)) },
		check: func(n *Node) string { return checkRange(*field(n), least, most) },
		set: func(n *Node, v string) error {
			b, err := ParseBytes(v)
			if err == nil {
				*field(n) = b
			}
			return err
		}}
}

// span describes the numbers that checkRange accepts.
func span(least, most int64, format func(int64) string) string {
	if most == 0 {
		return "at least " + format(least)
	}
	return format(least) + " to " + format(most)
}

// checkRange accepts numbers from least to most, and from least on if most is 0.
func checkRange(v, least, most int64) string {
	switch {
	case v < least:
		return fmt.Sprintf("%d is too small: at least %d", v, least)
	case most > 0 && v > most:
		return fmt.Sprintf("%d is too large: at most %d", v, most)
	}
	return ""
}

// setKafka parses one name=value; an environment variable may hold several, separated by semicolons or lines. No name
// has a colon: a part with a colon belongs to the value before, because super.users has semicolons too.
func setKafka(n *Node, v string) error {
	last := ""
	for _, part := range strings.FieldsFunc(v, func(r rune) bool { return r == ';' || r == '\n' }) {
		if strings.TrimSpace(part) == "" {
			continue
		}
		name, value, ok := strings.Cut(part, "=")
		if last == SuperUsers && strings.Contains(name, ":") {
			n.Kafka[last] += ";" + strings.TrimSpace(part)
			continue
		}
		if !ok {
			// The text after the name may be a secret.
			name, _, _ := strings.Cut(strings.TrimSpace(strings.ReplaceAll(part, ":", " ")), " ")
			return fmt.Errorf("%s is not name=value", clip(name))
		}
		if n.Kafka == nil {
			n.Kafka = make(map[string]string)
		}
		last = strings.TrimSpace(name)
		if before, ok := n.Kafka[last]; ok && before != strings.TrimSpace(value) {
			n.note("--%s: %s is given more than once, and only its last value is used", kafkaSetting, last)
		}
		n.Kafka[last] = strings.TrimSpace(value)
	}
	return nil
}
