package txn

import (
	"slices"
	"testing"
)

func TestCommitsAreThoseBetweenDecisionAndCompletion(t *testing.T) {
	commits := Commits{}
	write := func(id string, producer int64, state State) {
		f := newMetadata(producer)
		f.state = state
		r := f.record(id)
		commits.Replay(r.Key, r.Value)
	}
	for state := Empty; state <= CompleteAbort; state++ {
		write(state.String(), int64(state), PrepareCommit)
		write(state.String(), int64(state), state)
	}
	write("expired", 9, PrepareCommit)
	commits.Replay(keyOf("expired"), nil)
	if got := commits.Producers(); !slices.Equal(got, []int64{int64(PrepareCommit)}) {
		t.Errorf("the producers are %v", got)
	}
}
