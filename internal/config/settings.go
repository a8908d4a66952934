package config

import (
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"
)

// setting is one thing that an operator may set: a flag, a CHRONIK_ variable and a key of the file,
// all of one name.
type setting struct {
	name   string // of the flag and of the file's key
	kind   string // the form of a value, for the help; "" for a switch
	usage  string
	limits string // the accepted numbers, for the reference; "" if the setting has no such limits
	set    func(n *Node, value string) error
	get    func(n *Node) string
	// join returns the value of a flag that is given again; nil if the last one counts.
	join  func(n *Node, value string) string
	check func(n *Node) string // returns the problem with the value in force, or ""; nil accepts every value that set can read
}

// env is the setting's variable: CHRONIK_NODE_ID for node-id.
func (s setting) env() string {
	return envPrefix + strings.ToUpper(strings.ReplaceAll(s.name, "-", "_"))
}

const envPrefix = "CHRONIK_"

// kafkaSetting holds many values: its file key is a table.
const kafkaSetting = "kafka-config"

func settings() []setting {
	return slices.Concat(clusterSettings(), remoteSettings(), linkSettings(), limitSettings())
}

// settingNamed returns a setting that exists.
func settingNamed(name string) setting {
	all := settings()
	return all[slices.IndexFunc(all, func(s setting) bool { return s.name == name })]
}

func clusterSettings() []setting {
	return []setting{
		integer("node-id", "this node's id, from 0; required with --peers", 0, 0, func(n *Node) *int32 { return &n.NodeID }).
			checked("", nil), // Validate knows whether the node needs one
		{name: "peers", kind: "id@host:port,...", usage: "the nodes that form the cluster, for example 1@h1:5001,2@h2:5001,3@h3:5001; this node may be among them",
			set: func(n *Node, v string) (err error) { n.Peers, err = parsePeers(v); return err }, get: func(n *Node) string { return n.Peers.String() }},
		text("raft-addr", "host:port", "the address to listen on for other nodes, for example 0.0.0.0:5001; required with --peers", func(n *Node) *string { return &n.RaftAddr }),
		text("advertised-raft-addr", "host:port", "the address at which other nodes reach this one; if unset, its address in --peers, else --raft-addr", func(n *Node) *string { return &n.AdvertisedRaftAddr }),
		text("kafka-addr", "host:port", "the address to listen on for Kafka clients: host:port, or ssl://host:port for TLS, or sasl_ssl://host:port for TLS with logins; may be repeated for several listeners, with options such as ?name=public&advertised=host:port", func(n *Node) *string { return &n.KafkaAddr }).
			joined(addListeners),
		text("advertised-kafka-addr", "host:port", "the address that clients of the first listener are told to connect to; if unset, that in --kafka-addr", func(n *Node) *string { return &n.AdvertisedKafkaAddr }),
		boolean("one-address", "name one node as the leader of every partition and forward requests to the real leaders, for clients that can reach only one address", func(n *Node) *bool { return &n.OneAddress }),
		text("certs-dir", "dir", "the directory of the node's certificates (chronik cert makes them); with it, connections between nodes and the default --kafka-addr need certificates", func(n *Node) *string { return &n.CertsDir }),
		text("client-ca", "file", "the authorities whose certificates admit clients; if unset, ca.crt in --certs-dir", func(n *Node) *string { return &n.ClientCA }),
		word("peer-tls", "value", "whether connections between nodes need certificates: off, optional or required; if unset, required with --certs-dir", func(n *Node) *string { return &n.PeerTLS }),
		{name: "peer-names", kind: "id@name,...", usage: "the names in the nodes' certificates, for certificates that chronik cert has not made",
			set: func(n *Node, v string) (err error) { n.PeerNames, err = parsePeers(v); return err }, get: func(n *Node) string { return n.PeerNames.String() }},
		text("certificate-names", "rules", "how the subject of a client's certificate becomes the client's name: rules as in Kafka's ssl.principal.mapping.rules; if unset, it is the subject", func(n *Node) *string { return &n.CertificateNames }),
		text("admin-addr", "host:port", "the address that serves metrics, health and readiness over HTTP; empty turns them off", func(n *Node) *string { return &n.AdminAddr }),
		word("metrics-access", "who", "the readers of metrics: everyone, users, admins, or local for users and programs on this machine; if unset, users with --certs-dir and an --admin-addr that others reach, local with certificates or logins and a loopback --admin-addr, else everyone", func(n *Node) *string { return &n.MetricsAccess }),
		text("metrics-token-file", "file", "a file with a bearer token that reads the metrics and nothing else", func(n *Node) *string { return &n.MetricsTokenFile }),
		boolean("trust-local", "let programs on this machine use the console, metrics and profiles without a login where other settings allow it; set it to false if a proxy runs on this machine", func(n *Node) *bool { return &n.TrustLocal }),
		word("console-access", "who", "the clients that may use the console on --admin-addr: everyone, users (with a login) or off; if unset, everyone if only this machine reaches --admin-addr and there is a --kafka-addr without TLS and logins, else users", func(n *Node) *string { return &n.ConsoleAccess }),
		text("schema-registry-addr", "host:port", "the address that serves the schema registry over HTTP, such as localhost:8081; if unset, it is off", func(n *Node) *string { return &n.Registry.Addr }),
		word("schema-registry-access", "who", "the clients that may use the schema registry: everyone, or users (with a login); if unset, everyone if they also reach a --kafka-addr without logins, else users", func(n *Node) *string { return &n.Registry.Access }),
		text("http-addr", "host:port", "the address at which programs write, read and take jobs over HTTP, such as localhost:8082; if unset, it is off", func(n *Node) *string { return &n.HTTP.Addr }),
		word("http-access", "who", "the clients that may use --http-addr: everyone, or users (with a login); if unset, everyone if they also reach a --kafka-addr without logins, else users", func(n *Node) *string { return &n.HTTP.Access }),
		text("data-dir", "dir", "the directory that holds the node's data", func(n *Node) *string { return &n.DataDir }),
		text("bootstrap-user-file", "file", "the first administrators, one NAME:PASSWORD a line; they are created once in the life of the cluster", func(n *Node) *string { return &n.BootstrapUserFile }),
		text("rack", "name", "the rack or zone of this node; the replicas of a partition are spread over racks", func(n *Node) *string { return &n.Rack }),
		boolean("auto-create-topics", "create a topic when a client asks for one that does not exist", func(n *Node) *bool { return &n.AutoCreateTopics }),
		integer("num-partitions", "partitions of a topic that is created without a number of partitions", 1, MaxPartitionsPerTopic, func(n *Node) *int32 { return &n.NumPartitions }),
		integer("replication-factor", "replicas of a topic that is created without a replication factor; 0 means three, or one on each node if there are fewer nodes", 0, math.MaxInt16,
			func(n *Node) *int16 { return &n.ReplicationFactor }),
		{name: kafkaSetting, kind: "name=value", usage: "a broker config under Kafka's name, for example log.retention.ms=1h; may be repeated", set: setKafka, get: func(*Node) string { return "" }},
		boolean("kafka-env", "read the variables of Kafka's container images, such as KAFKA_LISTENERS", func(n *Node) *bool { return &n.KafkaEnv }),
		oneOf("log-level", "level", "the least severe lines that are logged", []string{"debug", "info", "warn", "error"}, func(n *Node) *string { return &n.LogLevel }).
			alias("warning", "warn"),
		text("audit-log", "file", "a file for refusals, logins, and changes that affect other clients; if unset, the log has the refusals and changes", func(n *Node) *string { return &n.AuditLog }),
		oneOf("log-format", "format", "the format of log lines", []string{"text", "json"}, func(n *Node) *string { return &n.LogFormat }),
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
		size("max-request-bytes", "the largest Kafka request", leastRequestBytes, mostRequestBytes, func(n *Node) *int64 { return &n.Limits.MaxFrameBytes }),
		integer("max-connections", "the most connections of Kafka clients", 1, 0, func(n *Node) *int { return &n.Limits.MaxConnections }),
		integer("max-connections-per-addr", "the most connections of Kafka clients from one IP address", 1, 0, func(n *Node) *int { return &n.Limits.MaxConnectionsPerAddr }),
		duration("idle-timeout", "close a Kafka connection after this long without a request; a connection that waits for a response is not idle", leastIdleTimeout,
			func(n *Node) *time.Duration { return &n.Limits.IdleTimeout }),
		{name: "memory-limit", kind: "bytes", limits: span(MinMemory, 0, FormatBytes), usage: "the memory that the process may use; limits that are not set are reduced to fit into it; if unset, the memory of the machine or its control group" + unitsUsage,
			set: func(n *Node, v string) (err error) { n.Limits.MemoryLimit, err = ParseBytes(v); return err },
			get: func(n *Node) string {
				if n.Limits.MemoryLimit == 0 {
					return ""
				}
				return FormatBytes(n.Limits.MemoryLimit)
			}},
		size("request-memory", "the memory for requests in progress; while it is used up, the node reads nothing from its clients", 16<<20, 0, func(n *Node) *int64 { return &n.Limits.RequestMemory }),
		// A file must have room for the largest entry and the headers of its records.
		size("wal-file-bytes", "the size of one file of the write-ahead log", 2*MaxBatchBytes, 0, func(n *Node) *int64 { return &n.Limits.WALFileBytes }),
		size("wal-max-bytes", "the size that the write-ahead log is kept within, unless partitions still need more of it", 0, 0, func(n *Node) *int64 { return &n.Limits.WALMaxBytes }).
			checked("at least twice --wal-file-bytes", func(n *Node) string { return checkRange(n.Limits.WALMaxBytes, 2*n.Limits.WALFileBytes, 0) }),
		size("wal-cache-bytes", "the memory for recent entries of the write-ahead log", 1<<20, 0, func(n *Node) *int64 { return &n.Limits.WALCacheBytes }),
		size("remote-memory", "with --remote-url: the memory for records on their way to and from the bucket", 8<<20, 0, func(n *Node) *int64 { return &n.Limits.RemoteMemory }),
		integer("max-open-files", "the most segment files open at a time", 16, 0, func(n *Node) *int { return &n.Limits.MaxOpenFiles }),
		duration("election-timeout", "how long followers wait to hear from their leader before they elect another", 0, func(n *Node) *time.Duration { return &n.Limits.ElectionTimeout }).
			checked("at least three times --heartbeat-interval", checkElectionTimeout),
		duration("heartbeat-interval", "how often a leader tells its followers that it is alive", 10*time.Millisecond, func(n *Node) *time.Duration { return &n.Limits.HeartbeatInterval }),
	}
}

func checkElectionTimeout(n *Node) string {
	l := n.Limits
	if l.ElectionTimeout >= 3*l.HeartbeatInterval {
		return ""
	}
	return fmt.Sprintf("%s is too short: at least three times --heartbeat-interval %s, or followers depose leaders that are alive", l.ElectionTimeout, l.HeartbeatInterval)
}

// joined returns the setting with another join.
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

// word is a text in lower case, however it is typed.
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

// integer is a whole number of at most 32 bits, from least to most, or from least on if most is 0.
func integer[T int | int32 | int16](name, usage string, least, most int64, field func(*Node) *T) setting {
	return setting{name: name, kind: "int", usage: usage, limits: span(least, most, func(i int64) string { return strconv.FormatInt(i, 10) }),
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
	return setting{name: name, kind: "duration", usage: usage, limits: "at least " + least.String(), get: func(n *Node) string { return field(n).String() },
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

const unitsUsage = " (KiB, MiB, GiB, or KB, MB, GB for thousands, may follow the number)"

// size is a number of bytes from least to most, or from least on if most is 0. A unit may follow
// the number (ParseBytes).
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

// setKafka takes one name=value; a variable may hold several, separated by semicolons or lines. No
// name has a colon: a part with a colon belongs to the value before, because super.users has
// semicolons too.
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
