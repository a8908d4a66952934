package wal

import "time"

// rate measures how much is written.
type rate struct {
	since     time.Time // when the present window began
	now, last tally
	commit    uint64 // the group commit of the last bytes
	run       int64  // bytes since a pause of idleAfter, or the end of an extent
}

type tally struct{ bytes, commits int64 }

// add adds n bytes of a group commit, and says whether a new window begins with them.
func (r *rate) add(now time.Time, commit uint64, n int64) (begins bool) {
	if now.Sub(r.since) >= idleAfter {
		r.run = 0
	}
	r.run += n
	if begins = now.Sub(r.since) >= rateWindow; begins {
		r.since, r.last, r.now = now, r.now, tally{}
	}
	if r.now.bytes += n; begins || commit != r.commit {
		r.commit = commit
		r.now.commits++
	}
	return begins
}

// piece returns the mean bytes of a group commit in both windows. It follows a call of add.
func (r *rate) piece() int64 { return (r.now.bytes + r.last.bytes) / (r.now.commits + r.last.commits) }
