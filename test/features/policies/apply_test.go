package policies

import (
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/twmb/franz-go/pkg/kadm"
)

func TestApplyAndExport(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	example := strings.Replace(manualsExample(t), "min_replication_factor: 3", "min_replication_factor: 1", 1)
	file := example + "topics: [{name: payments.cards, partitions: 2}]\n"
	contains(t, c.apply(example), "+ policy payments.: owner team-payments")
	contains(t, c.apply(file), "+ topic payments.cards")

	// The policy's default is on the topic, and is no difference.
	exported := c.must("export")
	contains(t, exported, "retention.ms: {min: 1h, max: 30d}", "replicas: 1 configs: retention.bytes: 1GiB")
	for _, same := range []string{file, exported, c.must("export -o json")} {
		c.must("apply --check --prune -f " + c.file(same))
	}

	large := "topics: [{name: payments.large, partitions: 201, configs: {retention.bytes: 1B}}]\n"
	output, err := c.chronik("apply", "-f", c.file(example+large))
	fails(t, output, err, "nothing was changed", "max_partitions")

	// One run can raise a limit and use it.
	relaxed := strings.Replace(example, "max: 30d", "max: 90d", 1) + "topics: [{name: payments.long, configs: {retention.ms: 90d}}]\n"
	contains(t, c.apply(relaxed), "~ policy payments.: max retention.ms=30d", "all changes were made")

	none := c.file("policies: []")
	contains(t, c.must("apply --execute -f "+none), "removed only with --prune: policy payments.")
	contains(t, c.must("apply --execute --prune --prune-prefix shop- -f "+none), "the cluster matches the file")
	contains(t, c.must("apply --execute --prune-all -f "+none), "- policy payments.")
	if exported := c.must("export"); strings.Contains(exported, "policies") {
		t.Errorf("a cluster without policies exports their section:\n%s", exported)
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

// Both the old and the new policy protect the topic, so it must be protected throughout.
func TestWideningAPolicysPrefixLeavesNoGap(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	c.must("topic create payments.cards -p 1")
	c.must("policy set payments. --protect deletion")

	file := "policies: [{prefix: '*', protect: [deletion]}]\ntopics:\n  - {name: payments.cards}\n"
	for i := range 5 {
		file += fmt.Sprintf("  - {name: shop.t%d, partitions: 1}\n", i)
	}

	var applied, deleted atomic.Bool
	var member sync.WaitGroup
	member.Go(func() {
		for !applied.Load() && !deleted.Load() {
			_, err := kadm.NewClient(c.member).DeleteTopic(t.Context(), cards)
			deleted.Store(err == nil)
		}
	})
	output, err := c.chronik("apply", "--execute", "--prune-all", "-f", c.file(file))
	applied.Store(true)
	member.Wait()

	check(t, err)
	if deleted.Load() {
		t.Errorf("a member has deleted the protected topic during:\n%s", output)
	}
}

// Somebody has shortened a retention by hand, or its line was removed from the file.
func TestPruneResetsABoundedConfigThatTheFileDoesNotList(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	c.must("policy set payments. --max retention.ms=30d")
	file := "topics: [{name: payments.cards, partitions: 1}]"
	c.apply(file)
	want := c.effectiveConfig(cards, "retention.ms")
	c.must("topic alter payments.cards --set retention.ms=1h --execute")

	output := c.must("apply --execute --prune-all -f " + c.file(file))
	if got := c.effectiveConfig(cards, "retention.ms"); got != want {
		t.Errorf("retention.ms is %s, want %s, after:\n%s", got, want, output)
	}
}

// The file changes a policy, so the cluster's dry run can't judge its defaults.
func TestApplyChangesNothingIfAClusterDefaultWouldBreakAPolicy(t *testing.T) {
	t.Parallel()
	c := start(t, 1)
	c.must("topic create payments.cards -p 1")
	c.must("policy set payments. --max retention.ms=30d")

	file := "policies: [{prefix: payments., bounds: {retention.ms: {max: 60d}}}]\ncluster: {configs: {log.retention.ms: %s}}"
	output, err := c.chronik("apply", "--execute", "-f", c.file(fmt.Sprintf(file, "90d")))
	fails(t, output, err, "nothing was changed", "at most 60d, not 90d")
	contains(t, c.apply(fmt.Sprintf(file, "60d")), "all changes were made")
}
