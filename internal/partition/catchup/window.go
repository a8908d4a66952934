package catchup

import "time"

// requestTime is how long the answer to a request should take. The requests of all partitions to
// one node together therefore grow only to what its link carries in that time.
const requestTime = 400 * time.Millisecond

// nextWindow returns how many chunks to ask for, given the last request's chunk count and duration. Each
// request leaves the link idle for a round trip, so a fast link needs large ones. A slow link needs small
// ones, because log entries wait behind the chunks. The number at most doubles, because a short answer says
// little about a link.
func nextWindow(got int, took time.Duration) uint8 {
	next := 2 * got
	if took > requestTime/2 {
		next = int(time.Duration(got) * requestTime / took)
	}
	return uint8(min(max(next, Window), maxWindow))
}
