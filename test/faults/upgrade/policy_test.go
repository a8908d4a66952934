package upgrade

import (
	"fmt"
	"strings"
)

const (
	policyPrefix = "payments."
	// policyTopic takes three of the five partitions that the policy allows.
	policyTopic = policyPrefix + "cards"
)

// setPolicy sets a topic policy, and creates a topic under it.
func (c *cluster) setPolicy() {
	c.t.Helper()
	c.chronik("", "policy", "set", policyPrefix, "--owner", "team-payments", "--max-partitions", "5",
		"--max", "retention.ms=30d", "--default", "retention.ms=3d", "--protect", "truncation")
	c.create(policyTopic, numberedPartitions)
	c.writeNumbered(policyTopic, 1)
}

// checkPolicy checks with the command of a release that the policy rejects what breaks it, and that it admits another
// topic with its default.
func (c *cluster) checkPolicy(b *build) {
	c.t.Helper()
	const topic = policyPrefix + "refunds"

	for args, want := range map[string]string{
		"topic create " + topic + " -p 3":                        "the rule max_partitions",
		"topic create " + topic + " -p 1 -c retention.ms=90d":    "the rule bounds",
		"topic alter " + policyTopic + " --set retention.ms=90d": "team-payments",
		"topic trim " + policyTopic + " --before 1 --execute":    "POLICY_VIOLATION",
	} {
		if _, err := c.command(b, "", strings.Fields(args)...); !strings.Contains(fmt.Sprint(err), want) {
			c.t.Fatalf("%s: chronik %s: %v, want an error with %q", c.versions(), args, err, want)
		}
	}
	c.checkNumbered(policyTopic, 1)

	const threeDays = "259200000"
	c.must(b, "", "topic", "create", topic, "-p", "2")
	if described := c.must(b, "", "topic", "describe", topic, "-o", "json"); !strings.Contains(described, threeDays) {
		c.t.Fatalf("%s: a new topic lacks the policy's default retention:\n%s", c.versions(), described)
	}
	c.must(b, "", "topic", "delete", topic, "--execute")
}
