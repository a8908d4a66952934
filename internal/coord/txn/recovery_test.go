package txn

import (
	"testing"
)

func TestARecoveryCommitsOnlyWhatADecisionIsAbout(t *testing.T) {
	here := Partition{Topic: "t"}
	// run returns the stored decision about the next transaction, which has a number.
	run := func(f txnMetadata, number int64, commit, raises bool) txnMetadata {
		if f.state.isEnding() {
			f = f.complete(number)
		}
		f = f.withPartitions([]Partition{here}, number)
		f, _, err := f.afterEnd(&EndRequest{ProducerID: 7, Epoch: f.epoch, Commit: commit, Raises: raises}, number)
		stored, bad := parseMetadata(f.record("id").Value)
		if err != nil || bad != nil {
			t.Fatal(err, bad)
		}
		return stored
	}
	fresh := newMetadata(7)
	fresh.epoch = 0
	first := run(fresh, 10, false, false)
	second, raised := run(first, 20, true, false), run(run(fresh, 10, false, true), 20, true, true)
	older := second
	older.origin = origin{}
	for _, c := range []struct {
		name                string
		f                   txnMetadata
		epoch               int16
		lastEnded           int64
		shortened, outdated bool
		want                RecoveryAction
	}{
		{"aborted", first, 0, 0, true, true, Abort},
		{"committed", second, 0, 10, true, true, Commit},
		{"the marker before is lost", second, 0, 0, true, false, Torn},
		{"the decision is lost", second, 0, 20, false, true, Torn},
		{"its marker is lost", second.complete(21), 0, 10, true, false, Commit},
		{"perhaps a later one", second.complete(21), 0, 10, true, true, Torn},
		{"an epoch of its own", raised.complete(21), 1, 0, true, true, Commit},
		{"the epoch before", raised, 0, 0, true, false, Torn},
		{"the epoch after", raised, 2, 20, true, true, Torn},
		{"an earlier release", older, 0, 10, true, false, Torn},
		{"nothing is lost", first, 0, 0, false, false, Leave},
	} {
		if got := c.f.recoveryAction(Open{Partition: here, Producer: 7, Epoch: c.epoch, LastEnded: c.lastEnded}, c.shortened, c.outdated); got != c.want {
			t.Errorf("%s: verdict %d, want %d", c.name, got, c.want)
		}
	}
}
