package request

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// A request that may have been carried out is never answered with a code that says it was not,
// whatever the cause of the last failure.
func TestUnknownOutcomeComesBeforeItsCause(t *testing.T) {
	err := fmt.Errorf("asking node 2: %w: %w", multiraft.ErrUnknownOutcome, errors.Join(&multiraft.NotLeaderError{LeaderNode: 3}, multiraft.ErrOverloaded))
	if got := ErrorOf(err); got != kerr.RequestTimedOut {
		t.Errorf("answered %v", got)
	}
}

// No error is sent that the poll method of Kafka's Java consumer would throw at the application.
func TestFetchErrorsAreThoseThatPollSurvives(t *testing.T) {
	survives := []int16{-1, 1, 3, 6, 9, 29, 56, 74, 75, 78, 100, 103}
	for _, row := range codes {
		if got := FetchError(fmt.Errorf("x: %w", row.err)); !slices.Contains(survives, got.Code) {
			t.Errorf("%v: %d", row.err, got.Code)
		}
	}
	if got := FetchError(partition.ErrOffsetNotAvailable); got.Code != 78 {
		t.Errorf("%d", got.Code)
	}
}
