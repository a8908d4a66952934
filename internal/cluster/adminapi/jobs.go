package adminapi

import "math"

// NoShareSession is the session epoch of a ShareAcknowledge that needs no session. Any node forwards such
// acknowledgements to the partition leaders, which reject them unless the member holds the records' acquisition
// locks.
const NoShareSession = math.MinInt32

// Jobs describes the unfinished records of a share group in one partition, if the group is configured to delay, order
// or retain its records.
type Jobs struct {
	// Scheduled counts the records that are not due yet, and Blocked the others that wait for an earlier record
	// with the same key.
	Scheduled int64 `json:"scheduled,omitempty"`
	Blocked   int64 `json:"blocked,omitempty"`
	// Risk says why retention will soon delete unfinished records (share.Risk).
	Risk string `json:"risk,omitempty"`
	// Finished encodes the finished offset ranges above the group's start offset (share.Finished).
	Finished []byte `json:"finished,omitempty"`
}
