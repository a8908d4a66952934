package config

import (
	"fmt"
	"strings"
	"testing"
)

// said returns the warnings about a configuration, which must be valid.
func said(t *testing.T, n *Node, more ...string) string {
	t.Helper()
	if err := n.Validate(); err != nil {
		t.Error(err)
	}
	return strings.Join(append(n.Notes(), more...), "\n")
}

func TestEachUnusedSettingGetsOneLine(t *testing.T) {
	for _, c := range []struct{ args, env, file, want string }{
		{"--rack=a --rack=b", "", "", "--rack=a is not used"},
		{"--rack=a", "CHRONIK_RACK=b", "", "--rack=b (from CHRONIK_RACK) is not used: the command line"},
		{"", "CHRONIK_RACK=b", "rack='c'", "--rack=c (from chronik.toml) is not used: CHRONIK_RACK"},
		{"--rack=a", "", "kafka-config.broker.rack='c'", "(from broker.rack) is not used"},
		{"", "CHRONIK_CONFIG=other.toml", "", "other.toml is not used"},
		{"--kafka-config=log.roll.ms=1 --kafka-config=log.roll.ms=2", "", "", "log.roll.ms is given more than once"},
		{"", "CHRONIK_KAFKA_CONFIG=log.roll.ms=1;log.roll.ms=2", "", "log.roll.ms is given more than once"},
		{"--kafka-config=password.encoder.secret=hunter2", "", "kafka-config.password.encoder.secret='hunter3'", "secret (from chronik.toml) is not used"},
		{"", "", "[kafka-config]\nlog.roll.ms=1\n'log.roll.ms'=2", "line 3: log.roll.ms is set in line 2 too"},
		{"--kafka-config=log.retention.hours=1;log.retention.ms=5", "", "", "log.retention.hours=1 is not used: log.retention.ms=5"},
		{"--kafka-config=log.dir=/a;log.dirs=/b", "", "", "log.dir=/a is not used"},
		{"--kafka-config=node.drain=true", "", "", "chronik cluster drain"},
		{"--kafka-addr=h:1 --kafka-config=listeners=A://h:2", "", "", "A://h:2 is not used"},
		{"--kafka-addr=h:1 --kafka-config=advertised.listeners=A://x:1", "", "", "A://x:1 is not used"},
		{"--advertised-kafka-addr=h:1 --kafka-config=advertised.listeners=A://x:1", "", "", "x:1 (from advertised.listeners) is not used"},
		{"--kafka-addr=h:1?advertised=x:1 --advertised-kafka-addr=y:1", "", "", "--advertised-kafka-addr is not used"},
		{"--kafka-addr=h:1?mode=direct --one-address", "", "", "mode=direct"},
		{"--kafka-config=listeners=A://0.0.0.0:1,B://h:1 --advertised-kafka-addr=h:1", "", "", "serves that address too"},
		{"--admin-addr= --metrics-access=users", "", "", "--metrics-access is not used"},
		{"--peer-names=1@a", "", "", "--peer-names is not used"},
		{"", "KAFKA_CFG_NUM_PARTITIONS=3", "", "set CHRONIK_NUM_PARTITIONS"},
		{"--idle-timeout=1m --idle-timeout=60s", "CHRONIK_IDLE_TIMEOUT=1m KAFKA_PORT=1 KAFKA_HOME=/k", "", ""},
	} {
		n, warnings, err := load(t, strings.Fields(c.args+" --config=chronik.toml"), strings.Fields(c.env), c.file)
		got := said(t, n, warnings...)
		if err != nil || !strings.Contains(got, c.want) || c.want == "" && got != "" || strings.Contains(got, "\n") || strings.Contains(got, "hunter") {
			t.Errorf("%+v: %q, %v", c, got, err)
		}
	}
	if got := said(t, loadProperties(t, "num.partitions=1\n\nnum.partitions=2")); !strings.Contains(got, "line 3: num.partitions is set in line 1 too") {
		t.Error(got)
	}
	l := Layers{Static: map[string]string{"log.roll.hours": "1"}, Cluster: map[string]string{"log.roll.ms": "5"}}
	if got := l.OverriddenAtRunTime(); len(got) != 1 || !strings.Contains(got[0], "log.roll.hours=1 is not used") {
		t.Error(got)
	}
}

func TestTheAdviceForUnusedListenersServesAll(t *testing.T) {
	for _, c := range []struct{ file, before, after string }{
		{"listeners=A://127.0.0.1:1,B://[::1]:1", "PLAINTEXT://127.0.0.1:1", "PLAINTEXT://127.0.0.1:1,B://[::1]:1"},
		{"listeners=INTERNAL://:1,EXTERNAL://:2\nadvertised.listeners=EXTERNAL://x:7,INTERNAL://h:1", "PLAINTEXT://:1", "PLAINTEXT://h:1,EXTERNAL://x:7"},
		{"listeners=A://h:1,PLAINTEXT://h:2", "PLAINTEXT://h:1", "PLAINTEXT://h:1,PLAINTEXT2://h:2"},
		{"advertised.listeners=A://h:9092,B://x:2", "PLAINTEXT://:9092", "PLAINTEXT://h:9092,B://x:2"},
	} {
		n := loadProperties(t, c.file)
		_, advice, _ := strings.Cut(said(t, n), "--kafka-addr '")
		advice, _, _ = strings.Cut(advice, "'")
		if got := n.Static()["listeners"]; got != c.before {
			t.Errorf("%+v: it listens on %s", c, got)
		}
		n = loadProperties(t, c.file, "--kafka-addr", advice)
		if got, notes := n.Static()["advertised.listeners"], said(t, n); got != c.after || notes != "" {
			t.Errorf("%+v: %s advertises %s: %s", c, advice, got, notes)
		}
	}
}

func TestAMisplacedKeyGetsItsLineAndAHint(t *testing.T) {
	for file, want := range map[string]string{
		"rack='a'\r\n[kafka-config]\r\n#x\r\nnum-partitions = 6": `line 4: "num-partitions" is not a broker config: ` +
			`write num-partitions above the line [kafka-config]`,
		"[kafka-config]\nretention.ms = 6": "line 2: Unknown broker config name: " +
			"\"retention.ms\" (it is a topic config, whose default is set by log.retention.ms)",
		"\nlog.retention.ms = 6": `line 2: unknown key "log.retention.ms" (a broker config belongs below`,
	} {
		n, _, _ := load(t, []string{"--config=chronik.toml"}, nil, file)
		if err := n.Validate(); len(flagsOf(err)) != 1 || !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%q: %v", file, err)
		}
	}
}
