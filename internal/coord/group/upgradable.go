package group

import (
	"fmt"

	"github.com/chronik-go/chronik/internal/coord/group/consumer"
)

// This file decides whether a classic group with members may become a consumer group (migrate.go).

// errAssignorUnknown makes the consumer retry until the classic group's leader has sent its assignments.
var errAssignorUnknown = fmt.Errorf("%w: the classic group is rebalancing, and may have a custom assignor", ErrNotAvailable)

// notUpgradable returns the error for a consumer that would cause a forbidden upgrade. Clients show its message, which
// is Kafka's, and do not retry.
func notUpgradable(id, why string) error {
	return consumer.Errorf(errWrongType, "Cannot upgrade classic group %s to consumer group because %s", id, why)
}

// checkUpgrade returns nil if the group, which has members, may become a consumer group.
func (c *classicGroup) checkUpgrade(id string, settings *Settings) error {
	switch {
	case !settings.ConsumerUpgrade:
		return notUpgradable(id, "online upgrade is disabled. See group.consumer.migration.policy.")
	case c.protocolType != consumerProtocol:
		return notUpgradable(id, "the group does not use the consumer embedded protocol.")
	case len(c.members) > settings.ConsumerMaxSize:
		return notUpgradable(id, "the group size exceeds the consumer group maximum size. See group.consumer.max.size.")
	}
	return c.checkUserData(id)
}

// checkUserData returns an error if the members may need user data in their assignments, which the server's assignors
// can't provide. During a rebalance the assignments may be missing. User data in a subscription then postpones the
// decision.
func (c *classicGroup) checkUserData(id string) error {
	var undecided error
	for _, m := range c.order {
		protocol := c.protocol
		if protocol == "" { // The group waits for its first generation.
			protocol = m.protocols[0].Name
		}
		if isSticky(protocol) {
			continue
		}

		if consumer.AssignmentHasUserData(m.assignment) || consumer.AssignmentHasUserData(m.previousAssignment) {
			return notUpgradable(id, "an unsupported custom assignor is in use. Please refer to the documentation or "+
				"switch to a default assignor before re-attempting the upgrade.")
		}
		if c.state != Stable && consumer.SubscriptionHasUserData(m.metadata(protocol)) {
			undecided = errAssignorUnknown
		}
	}
	return undecided
}

// isSticky reports whether a protocol is one of Kafka's sticky assignors (KIP-54, KIP-429). Some clients put user data
// into their assignments. It only records earlier ownership, which a consumer group tracks itself.
func isSticky(protocol string) bool { return protocol == "sticky" || protocol == "cooperative-sticky" }
