package adminapi

import "math"

// NoShareSession is the session epoch of a ShareAcknowledge that needs no session. Any node passes its
// acks to their leaders, which refuse them unless the member has the locks.
const NoShareSession = math.MinInt32

// Jobs describes the unfinished records of a share group in one partition, if the group lets them wait
// or keeps them.
type Jobs struct {
	// Scheduled counts the records that are not due yet, and Blocked the others that wait for an earlier record
	// with the same key.
	Scheduled int64 `json:"scheduled,omitempty"`
	Blocked   int64 `json:"blocked,omitempty"`
	// Risk is a share.Risk.
	Risk string `json:"risk,omitempty"`
	// Finished is a share.Finished.
	Finished []byte `json:"finished,omitempty"`
}
