package cli

import "testing"

func TestAllEntrancesGrowTopicsAlike(t *testing.T) {
	growth := func(name, partitions, refusal, want string) entranceCase {
		return entranceCase{
			name: name, setup: []string{"topic create {n} -p 2"}, refusal: refusal,
			command: "topic grow {n} --execute -p " + partitions,
			form:    "/topic/grow?name={n}&partitions=" + partitions,
			file:    "topics: [{name: {n}, partitions: " + partitions + "}]",
			check:   "topic list {n}", want: want,
		}
	}

	sendThroughAllEntrances(t, []entranceCase{
		growth("more", "5", "", "{n} 5"),
		growth("fewer", "1", "partition", "{n} 2"),
		growth("no number", "many", `"many" is not a`, "{n} 2"),
	})
}

func TestAllEntrancesCreateTopicsAlike(t *testing.T) {
	creation := func(name, partitions, retention, refusal, want string) entranceCase {
		return entranceCase{
			name: name, refusal: refusal, check: "topic describe {n}", want: want,
			command: "topic create {n} -p " + partitions + " -c retention.ms=" + retention,
			form:    "POST /topics?name={n}&partitions=" + partitions + "&retention=" + retention,
			file:    "topics: [{name: {n}, partitions: " + partitions + ", configs: {retention.ms: " + retention + "}}]",
		}
	}
	governed := creation("against a policy", "1", "30d", "would violate", "")
	governed.setup = []string{"policy set {n} --max retention.ms=7d"}

	sendThroughAllEntrances(t, []entranceCase{
		creation("with units", "3", "7d", "", "3 partitions retention.ms=604800000"),
		creation("without a limit", "1", "forever", "", "retention.ms=-1"),
		creation("days without a unit", "1", "7", "needs a unit", ""),
		creation("no duration", "1", "soon", "is not a duration", ""),
		creation("no partitions", "0", "7d", `"0" is not a number`, ""),
		governed,
	})
}

func TestAllEntrancesAlterConfigsAlike(t *testing.T) {
	ofTopic := func(name, value, refusal, want string) entranceCase {
		return entranceCase{
			name: name + "=" + value, setup: []string{"topic create {n}"}, refusal: refusal,
			command: "topic alter {n} --execute --set " + name + "=" + value,
			form:    "/setting/change?of=topic:{n}&config=" + name + "&value=" + value,
			file:    "topics: [{name: {n}, configs: {" + name + ": " + value + "}}]",
			check:   "topic describe {n}", want: want,
		}
	}
	ofBrokers := func(name, value, refusal, want string) entranceCase {
		return entranceCase{
			name: name + "=" + value, setup: []string{"config alter brokers --execute --unset " + name}, refusal: refusal,
			command: "config alter brokers --execute --set " + name + "=" + value,
			form:    "/setting/change?of=brokers&config=" + name + "&value=" + value,
			file:    "cluster: {configs: {" + name + ": " + value + "}}",
			check:   "config show brokers", want: want,
		}
	}
	protected := ofTopic("retention.ms", "1h", "chronik policy set '{n}' --protect 'deletion'", "")
	protected.setup = append(protected.setup, "policy set {n} --protect deletion,retention")

	sendThroughAllEntrances(t, []entranceCase{
		ofTopic("retention.ms", "1h", "", "retention.ms=3600000"),
		ofTopic("retention.ms", "7ms", "", "retention.ms=7ms "),
		ofTopic("retention.ms", "forever", "", "retention.ms=-1"),
		ofTopic("retention.ms", "86400000", "", "retention.ms=86400000"),
		ofTopic("retention.ms", "7", "write 7h, 7d or 7ms", ""),
		ofTopic("retention.bytes", "10", "write 10MiB, 10GiB or 10B", ""),
		ofTopic("retention.ms", "-5", "must be at least -1", ""),
		ofTopic("cleanup.policy", "shred", "cleanup.policy", ""),
		ofTopic("no.such.config", "1", "Unknown topic config", ""),
		ofBrokers("backup.interval.ms", "24", "write 24h, 24d or 24ms", ""),
		ofBrokers("log.retention.ms", "3d", "", "259200000"),
		protected,
	})
}

func TestAllEntrancesDeleteAlike(t *testing.T) {
	const records = "produce {n} --input json <<< " +
		`{"key":"a","value":"1","timestamp":"2026-01-31T01:00:00Z"}` + "\n" +
		`{"key":"a","value":"2","timestamp":"2026-01-31T05:00:00Z"}` + "\n" +
		`{"key":"a","value":"3","timestamp":"2026-01-31T13:00:00Z"}` + "\n"

	trim := func(name, setup, before, refusal, want string) entranceCase {
		return entranceCase{
			name: name, setup: []string{"topic create {n} -p 1 -c retention.ms=-1", setup, records}, refusal: refusal,
			command: "topic trim {n} --execute --before " + before, form: "/topic/trim?name={n}&before=" + before,
			check: "consume {n} --from start --until end", want: want,
		}
	}
	inTokyo := trim("in the browser's zone", "topic list", "2026-01-31T12:00", "", "2 3")
	inTokyo.command += "+09:00"

	deletion := func(name, setup, refusal string) entranceCase {
		return entranceCase{
			name: name, setup: []string{"topic create {n}", setup}, refusal: refusal,
			command: "topic delete {n} --execute", form: "/topic/delete?name={n}", check: "topic list {n}",
		}
	}

	sendThroughAllEntrances(t, []entranceCase{
		inTokyo,
		trim("all but one", "topic list", "-1", "", "3"),
		trim("offsets by partition", "topic list", "0@1", "", "2 3"),
		trim("beyond the end", "topic list", "0@4", "ends at 3", "1 2 3"),
		trim("compacted", "topic alter {n} --set cleanup.policy=compact --execute", "end", "compact,delete", "3"),
		trim("protected", "policy set {n} --protect truncation", "end", "protected from truncation", "1 2 3"),
		deletion("a topic", "topic list", ""),
		deletion("a protected topic", "policy set {n} --protect deletion", "protected from deletion"),
		deletion("no topic", "topic delete {n} --execute", "{n}"),
	})
}

func TestAllEntrancesSetPoliciesAlike(t *testing.T) {
	maximum := func(value, refusal, want string) entranceCase {
		return entranceCase{
			name: value, refusal: refusal, check: "policy describe {n}", want: want,
			command: "policy set {n} --max retention.ms=" + value,
			form:    "/policy/change?prefix={n}&max=retention.ms%3D" + value,
			file:    "policies: [{prefix: {n}, bounds: {retention.ms: {max: " + value + "}}}]",
		}
	}

	sendThroughAllEntrances(t, []entranceCase{
		maximum("30d", "", "max retention.ms=30d"),
		maximum("500ms", "", "max retention.ms=500ms"),
		maximum("30", "needs a unit", ""),
	})
}
