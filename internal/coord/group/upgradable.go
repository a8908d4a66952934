package group

import (
	"fmt"

	"github.com/chronik-go/chronik/internal/coord/group/consumer"
)

// This file decides whether a classic group with members may become a consumer group (migrate.go).

// Reasons to reject the consumer that would cause the upgrade. Clients show the message, and do not retry.
var (
	errUpgradeDisabled = notUpgradable("group.consumer.migration.policy forbids its upgrade")
	errNotConsumers    = notUpgradable("its members are not consumers")
	errUpgradeTooLarge = notUpgradable("it has more members than group.consumer.max.size")
	errCustomAssignor  = notUpgradable("its members need the user data of a custom assignor, as Kafka Streams does")
)

// errAssignorUnknown makes the consumer retry until the classic group's leader has sent its assignments.
var errAssignorUnknown = fmt.Errorf("%w: the classic group is rebalancing, and may have a custom assignor", ErrNotAvailable)

func notUpgradable(why string) error {
	return fmt.Errorf("%w of this type: the id belongs to a classic group, and %s; use group.protocol=classic or another group.id",
		ErrGroupNotFound, why)
}

// checkUpgrade returns nil if the group, which has members, may become a consumer group.
func (c *classicGroup) checkUpgrade(set *Settings) error {
	switch {
	case !set.ConsumerUpgrade:
		return errUpgradeDisabled
	case c.protocolType != consumerProtocol:
		return errNotConsumers
	case len(c.members) > set.ConsumerMaxSize:
		return errUpgradeTooLarge
	}
	return c.checkUserData()
}

// checkUserData returns an error if the members may need user data in their assignments, which the server's assignors
// can't provide. During a rebalance the assignments may be missing. User data in a subscription then postpones the
// decision.
func (c *classicGroup) checkUserData() error {
	var undecided error
	for _, m := range c.order {
		protocol := c.protocol
		if protocol == "" { // The group waits for its first generation.
			protocol = m.protocols[0].Name
		}
		if isSticky(protocol) {
			continue
		}

		if consumer.AssignmentHasUserData(m.assignment) || consumer.AssignmentHasUserData(m.last) {
			return errCustomAssignor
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
