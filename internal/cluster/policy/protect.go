package policy

import (
	"slices"
	"strconv"

	"github.com/chronik-go/chronik/internal/config"
)

// compactionDelays say how long a compacted topic keeps replaced records and tombstones.
var compactionDelays = []string{"min.compaction.lag.ms", "delete.retention.ms"}

// protectedChange is a change of one topic's effective configs. A protection gives way as far as the policy's bounds
// demand, or a topic that breaks them could never comply. For a byte budget it gives way only as far as the default
// retention.bytes, because others control the budget's usage.
type protectedChange struct {
	set           *Set
	policy        *compiled
	topic         string
	before, after config.Values
}

// check returns a violation if the change is one that the policy protects the topic from.
func (c protectedChange) check() *Violation {
	p := c.policy
	protectsRetention := p.Protects(Retention) && !p.exempts(c.topic)

	today := effective(c.before, cleanupPolicy)
	next := effective(c.after, cleanupPolicy)
	startsCompaction := !c.before.Has(cleanupPolicy, "compact") && c.after.Has(cleanupPolicy, "compact")
	forbidden := p.Protects(CleanupPolicy) && next != today || protectsRetention && startsCompaction
	if forbidden && !c.cleanupPolicyIsDemanded() {
		broken := Retention
		if p.Protects(CleanupPolicy) {
			broken = CleanupPolicy
		}
		return p.protection(broken, c.topic, "cleanup.policy is %s today, and is protected from a change to %s",
			Show(cleanupPolicy, today), Show(cleanupPolicy, next))
	}

	if protectsRetention {
		return c.checkRetention()
	}
	return nil
}

// cleanupPolicyIsDemanded reports whether the new cleanup.policy fixes its own bound, or only adds the delete with
// which the retention comes within all its bounds.
func (c protectedChange) cleanupPolicyIsDemanded() bool {
	if c.fixes(cleanupPolicy) {
		return true
	}

	onlyAddsDelete := effective(c.after, cleanupPolicy) == normalized(cleanupPolicy, withDelete(effective(c.before, cleanupPolicy)))
	return onlyAddsDelete && slices.ContainsFunc(retentionLimits, c.fixes) && !slices.ContainsFunc(retentionLimits, c.endsOutside)
}

func withDelete(cleanup string) string {
	if cleanup == "" {
		return "delete"
	}
	return cleanup + ",delete"
}

// fixes reports whether the change brings a config into its bound.
func (c protectedChange) fixes(name string) bool {
	bound := c.policy.Bounds[name]
	applies := slices.Contains(c.policy.bounded(c.topic), name)
	return applies && !bound.admits(name, effective(c.before, name)) && !c.endsOutside(name)
}

// endsOutside reports whether a config is outside its bound after the change.
func (c protectedChange) endsOutside(name string) bool {
	return !c.policy.Bounds[name].admits(name, effective(c.after, name))
}

// maximum returns the upper bound of an integer config, or unlimited.
func (c protectedChange) maximum(name string) int64 {
	limit, err := strconv.ParseInt(normalized(name, c.policy.Bounds[name].Max), 10, 64)
	if err != nil || c.policy.exempts(c.topic) {
		return unlimited
	}
	return limit
}

// checkRetention returns a violation if the topic would remove records sooner.
func (c protectedChange) checkRetention() *Violation {
	if c.before.Bool(config.RemoteEnable) && !c.after.Bool(config.RemoteEnable) && !c.fixes(config.RemoteEnable) {
		return c.policy.protection(Retention, c.topic, "the retention is protected, and disabling %s deletes records", config.RemoteEnable)
	}

	for _, name := range []string{retentionMs, retentionBytes} {
		if violation := c.checkLimit(name, retention(c.before, name), retention(c.after, name)); violation != nil {
			return violation
		}
	}

	if !c.after.Has(cleanupPolicy, "compact") {
		return nil
	}
	for _, name := range compactionDelays {
		if violation := c.checkLimit(name, c.before.Int(name), c.after.Int(name)); violation != nil {
			return violation
		}
	}
	return nil
}

// checkLimit returns a violation if a limit falls further than the policy demands.
func (c protectedChange) checkLimit(name string, today, next int64) *Violation {
	lowest := min(today, c.maximum(name))
	lacksLimit := name == retentionBytes && today == unlimited && c.set.needsLimit(c.topic)
	if first, ok := c.set.firstLimit(c.topic); ok && lacksLimit {
		lowest = min(lowest, first)
	}
	if next >= lowest {
		return nil
	}

	show := func(n int64) string { return Show(name, strconv.FormatInt(n, 10)) }
	violation := c.policy.protection(Retention, c.topic, "%s is %s today, and is protected from a reduction to %s", name, show(today), show(next))
	switch {
	case lowest < today:
		violation.Detail += "; to meet the policy, it may fall to " + show(lowest)
	case lacksLimit:
		violation.Detail += "; it may fall to the policy's default for retention.bytes, once an administrator has set one"
	}
	return violation
}
