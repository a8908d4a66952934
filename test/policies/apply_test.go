package policies

import (
	"strings"
	"testing"
)

func TestApplyAndExport(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	example := strings.Replace(manualsExample(t), "min_replication_factor: 3", "min_replication_factor: 1", 1)
	file := example + "topics: [{name: payments.cards, partitions: 2}]\n"
	contains(t, c.apply(example), "+ policy payments.: owner team-payments")
	contains(t, c.apply(file), "+ topic payments.cards")

	// The policy's default and the pinned values are on the topic, and are no difference.
	exported := c.must("export")
	contains(t, exported, "retention.ms: {min: 1h, max: 30d}", "replicas: 1 configs: cleanup.policy: delete retention.bytes: 1GiB")
	for _, same := range []string{file, exported, c.must("export -o json")} {
		c.must("apply --check --prune -f " + c.file(same))
	}

	large := "topics: [{name: payments.large, partitions: 201, configs: {retention.bytes: 1}}]\n"
	output, err := c.chronik("apply", "-f", c.file(example+large))
	fails(t, output, err, "nothing was changed", "max_partitions")

	// One run can raise a limit and use it.
	relaxed := strings.Replace(example, "max: 30d", "max: 90d", 1) + "topics: [{name: payments.long, configs: {retention.ms: 90d}}]\n"
	contains(t, c.apply(relaxed), "~ policy payments.: max retention.ms=30d", "all changes were made")

	none := c.file("policies: []")
	contains(t, c.must("apply --execute -f "+none), "removed only with --prune: policy payments.")
	contains(t, c.must("apply --execute --prune --prune-prefix shop- -f "+none), "the cluster matches the file")
	contains(t, c.must("apply --execute --prune -f "+none), "- policy payments.")
	if exported := c.must("export"); strings.Contains(exported, "policies") {
		t.Errorf("earlier releases can't read this file:\n%s", exported)
	}
}

func TestTheDryRunOfApplyAddsUpTheBudget(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	c.must("policy set payments. --max-partitions 10")
	c.must("topic create payments.a -p 1")
	file := c.file("topics: [{name: payments.a, partitions: 6}, {name: payments.b, partitions: 6}]")

	for _, execute := range []string{"--execute=false", "--execute"} {
		output, err := c.chronik("apply", execute, "--allow-moving-keys", "-f", file)
		fails(t, output, err, "nothing was changed", "7 are in use, and the request adds 5")
	}
}

// The file's result complies, and apply's own order of steps would reach it.
func TestApplyCanBringAnOldTopicIntoItsPolicy(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	c.must("topic create payments.old -p 1")
	c.must("policy set payments. --max-bytes 100GiB")

	file := c.file("topics: [{name: payments.old, partitions: 2, configs: {retention.bytes: 1GiB}}]")
	_, err := c.chronik("apply", "--execute", "--allow-data-loss", "--allow-moving-keys", "-f", file)
	check(t, err)
}

func TestApplyCanMakeAnExceptionAndUseIt(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	c.must("policy set payments. --max retention.ms=30d")
	c.apply("policies: [{prefix: payments.legacy}]\ntopics: [{name: payments.legacy, configs: {retention.ms: -1}}]")
}
