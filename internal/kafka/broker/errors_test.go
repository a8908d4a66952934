package broker

import (
	"errors"
	"fmt"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// A request that may have been carried out is never answered with a code that says it was not,
// whatever the cause of the last failure.
func TestUnknownOutcomeComesBeforeItsCause(t *testing.T) {
	err := fmt.Errorf("asking node 2: %w: %w", multiraft.ErrUnknownOutcome, errors.Join(&multiraft.NotLeaderError{LeaderNode: 3}, multiraft.ErrOverloaded))
	if got := errorOf(err); got != kerr.RequestTimedOut {
		t.Errorf("answered %v", got)
	}
}
