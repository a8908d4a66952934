package config

import (
	"slices"
	"strings"
	"testing"
	"time"
)

func TestBytes(t *testing.T) {
	for s, want := range map[string]int64{"0": 0, "1024": 1024, "64MiB": 64 << 20, " 2 GiB ": 2 << 30, "3KiB": 3 << 10,
		"1MB": 1e6, "1GB": 1e9, "10gb": 1e10, "512M": 512 << 20, "1g": 1 << 30, "16k": 16 << 10, "256Mi": 256 << 20,
		"1.5GiB": 3 << 29, "0.5 MB": 5e5, "7 bytes": 7, "2TB": 2e12} {
		if got, err := ParseBytes(s); err != nil || got != want {
			t.Errorf("%q: %d %v, want %d", s, got, err, want)
		}
		if got, err := ParseBytes(FormatBytes(want)); err != nil || got != want {
			t.Errorf("%d does not survive: %d %v", want, got, err)
		}
	}
	for _, s := range []string{"", "-1", "1XB", "x", "9223372036854775807GiB", "1,5GB", "1.0001KB", "GB", "1.GB", ".5GB",
		"1.2.3MB", "1e3", "1_000", "1 000", "½GB", strings.Repeat("9", 100) + "GB"} {
		if got, err := ParseBytes(s); err == nil || !strings.Contains(err.Error(), "is not a number of bytes") {
			t.Errorf("%q is read as %d, %v", s, got, err)
		}
	}
	for n, want := range map[int64]string{1000: "1000", 1e9: "1000000000", 1e10: "10GB", 256e7: "2560MB", 64 << 20: "64MiB", 1000 << 10: "1000KiB"} {
		if got := FormatBytes(n); got != want {
			t.Errorf("%d is written %s, want %s", n, got, want)
		}
	}
}

// Others count 1GB as 2^30, or 512M as 512 million: the output says what was understood.
func TestUnitsThatOthersCountDifferentlyAreSpelledOut(t *testing.T) {
	for typed, want := range map[string]string{
		"1GB": "1GB is 1000000000 bytes, and 1GiB would be 1073741824", "512M": "512M is 536870912 bytes, and 512MB would be 512000000",
		"1.5 kb": "1.5 kb is 1500 bytes, and 1.5KiB would be 1536", "1GiB": "", "256Mi": "", "1000": "", "12 bytes": "", "x": "", "7d": "",
	} {
		if got := SayBytes(typed); got != want {
			t.Errorf("%s: %q, want %q", typed, got, want)
		}
	}
}

func TestDurations(t *testing.T) {
	for s, want := range map[string]time.Duration{"10m": 10 * time.Minute, "1h30m": 90 * time.Minute, "7d": 7 * day, "2W": 14 * day, "1d12h": 36 * time.Hour,
		"1w 2 days": 9 * day, "30 minutes": 30 * time.Minute, "1.5d": 36 * time.Hour, " 5 S ": 5 * time.Second, "0": 0,
		"-5s": -5 * time.Second, "500MS": 500 * time.Millisecond} {
		if got, err := ParseDuration(s); err != nil || got != want {
			t.Errorf("%q: %v %v, want %v", s, got, err, want)
		}
	}
	for s, says := range map[string]string{"600": "write 600s for seconds, or 600ms", "soon": "7d", "": "7d", "5M": "7d",
		"1y": "7d", "-7d": "7d", "7d-": "7d", "d": "7d", "300000d": "7d", "200000d 200000d": "7d", "7d 3": "7d"} {
		if got, err := ParseDuration(s); err == nil || !strings.Contains(err.Error(), says) {
			t.Errorf("%q is read as %v, %v: want %q", s, got, err, says)
		}
	}
}

func TestTypedValuesBecomeKafkas(t *testing.T) {
	for _, c := range []struct {
		table             *Table
		name, typed, want string
	}{
		{Topics, "retention.ms", "7d", "604800000"}, {Topics, "retention.ms", "604800000", "604800000"}, {Topics, "retention.ms", "-1", "-1"},
		{Topics, "retention.ms", "7", "7"}, // milliseconds, as to Kafka
		{Topics, "retention.bytes", "1GB", "1000000000"}, {Topics, "retention.bytes", "1 GiB", "1073741824"}, {Topics, "max.message.bytes", "2M", "2097152"},
		{Topics, "compression.type", "ZSTD", "zstd"}, {Topics, "message.timestamp.type", "logappendtime",
			"LogAppendTime"}, {Topics, "cleanup.policy", "Compact, DELETE", "compact,delete"},
		{Topics, "cleanup.policy", "", ""}, {Topics, "compression.type", "brotli", "brotli"}, {Topics, "min.insync.replicas", "2", "2"},
		{Topics, "min.cleanable.dirty.ratio", "0.1", "0.1"}, {Topics, "preallocate", "True", "True"},
		{Brokers, "log.retention.hours", "7d", "168"}, {Brokers, "log.retention.minutes", "1h", "60"},
		{Brokers, "offsets.retention.minutes", "2 weeks", "20160"},
		{Brokers, ScrubRate, "8MiB", "8388608"}, {Brokers, LeaderThrottledRate, "10MB", "10000000"}, {Brokers, CleanerMapBytes, "128M", "134217728"},
		{Brokers, CleanerRate, "20MiB", "20971520"}, {Brokers, CleanerRate, "1.5E7", "1.5E7"}, {Brokers, CleanerRate, "-0.5", "-0.5"},
		{Brokers, OAuthSkew, "1m", "60"}, {Brokers, "num.partitions", "3", "3"}, {Groups, "consumer.session.timeout.ms", "50s", "50000"},
	} {
		d, ok := c.table.Lookup(c.name)
		if !ok {
			t.Fatal(c.name)
		}
		if got, err := d.FromTyped(c.typed); err != nil || got != c.want {
			t.Errorf("%s=%s: %q, %v, want %q", c.name, c.typed, got, err, c.want)
		}
	}
	for name, typed := range map[string]string{"log.retention.hours": "90m", "log.retention.ms": "1GB",
		"log.retention.bytes": "7d", "log.segment.bytes": "big", "log.roll.ms": "-5m"} {
		d, _ := Brokers.Lookup(name)
		if got, err := d.FromTyped(typed); err == nil || got != typed || !strings.Contains(err.Error(), name) {
			t.Errorf("%s=%s: %q, %v", name, typed, got, err)
		}
	}
}

func TestValuesWithTheirUnits(t *testing.T) {
	for _, c := range []struct{ name, value, want string }{
		{"retention.ms", "604800000", "7d"}, {"retention.ms", "5400000", "90m"}, {"retention.ms", "1500", ""},
		{"retention.ms", "-1", ""}, {"retention.ms", "9223372036854775807", ""},
		{"retention.bytes", "1073741824", "1GiB"}, {"retention.bytes", "1000", ""}, {"min.insync.replicas", "2", ""}, {"cleanup.policy", "delete", ""},
	} {
		d, _ := Topics.Lookup(c.name)
		if got := d.InUnits(c.value); got != c.want {
			t.Errorf("%s=%s: %q, want %q", c.name, c.value, got, c.want)
		}
	}
}

// A number whose unit is not known takes no 7d and no 1GB. The name of a new config must say what
// it counts, or be listed here.
func TestNumbersWithoutAUnitAreCounts(t *testing.T) {
	for _, table := range []*Table{Topics, Brokers, Groups} {
		for _, d := range table.Defs() {
			if _, counts := d.unit(); counts || d.Inert || d.Type != Int && d.Type != Short && d.Type != Long {
				continue
			}
			known := []string{"node.id", "broker.id", "replicas", "level", "num.partitions", "replication.factor",
				"max.size", "max.connections", "per.ip", "log.flush.interval.messages", "flush.messages",
				"count.limit", "record.locks", "share.sessions", "recovery.lag", "backup.keep"}
			if !slices.ContainsFunc(known, func(end string) bool { return strings.HasSuffix(d.Name, end) }) {
				t.Errorf("what does %s count?", d.Name)
			}
		}
	}
}

func TestSettingsAsPeopleTypeThem(t *testing.T) {
	file := "idle-timeout = \"1 hour\"\nwal-max-bytes = \"1GB\"\nmetrics-access = " +
		"\"Everyone\"\n[kafka-config]\nlog.retention.ms = \"7d\"\nlog.segment.bytes = \"1GB\"\n"
	env := []string{"CHRONIK_CONFIG=chronik.toml", "CHRONIK_LOG_LEVEL=WARNING", "CHRONIK_KAFKA_CONFIG=log.retention.bytes=10GiB;connections.max.idle.ms=1d"}
	n, _, err := load(t, []string{"--log-format", "JSON", "--wal-file-bytes=64m", "--kafka-config",
		"compression.type=LZ4", "--kafka-config=socket.request.max.bytes=50MB"}, env, file)
	if err == nil {
		n.problems = slices.DeleteFunc(n.problems, func(p Problem) bool { return strings.Contains(p.Text, "contradicts") }) // idle-timeout, on purpose
		err = n.Validate()
	}
	if err != nil {
		t.Fatal(err)
	}
	if n.LogLevel != "warn" || n.LogFormat != "json" || n.Limits.IdleTimeout != time.Hour || n.Limits.WALMaxBytes != 1e9 || n.Limits.WALFileBytes != 64<<20 ||
		n.Limits.MaxFrameBytes != 50e6 || n.MetricsAccess != ForEveryone {
		t.Errorf("%+v", n)
	}
	for name, want := range map[string]string{"log.retention.ms": "604800000", "log.segment.bytes": "1000000000",
		"log.retention.bytes": "10737418240", "compression.type": "lz4"} {
		if n.Kafka[name] != want {
			t.Errorf("%s is %s, want %s", name, n.Kafka[name], want)
		}
	}
	said := strings.Join(n.Sizes(), "\n")
	for _, want := range []string{"--wal-max-bytes: 1GB is 1000000000 bytes", "--wal-file-bytes: 64m is 67108864 bytes",
		"log.segment.bytes: 1GB is", "socket.request.max.bytes: 50MB is"} {
		if strings.Count(said, want) != 1 {
			t.Errorf("%q is not said once:\n%s", want, said)
		}
	}
	n = Default()
	n.SetKafka("log.retention.ms", "soon")
	if err := n.Validate(); err == nil || !strings.Contains(err.Error(), `"soon" is not a duration such as`) {
		t.Error(err)
	}
}
