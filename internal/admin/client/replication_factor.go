package client

import (
	"errors"
	"fmt"

	"github.com/twmb/franz-go/pkg/kerr"
)

// CreateRefusal is Refusal for a topic that was not created. It adds what to do about the replication factor.
func CreateRefusal(err error, message string) error {
	err = Refusal(err, message)
	if errors.Is(err, kerr.InvalidReplicationFactor) {
		return fmt.Errorf("%w: start enough nodes, or choose a --replication-factor that fits the cluster", err)
	}
	return err
}
