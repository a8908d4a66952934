package adminapi

import (
	"math"
	"strings"
)

// The client ids of Chronik's own share consumers. Those of chronik consume --share begin with WorkerClient.
const (
	WorkerClient = CommandLineClient + "-worker"
	HTTPClient   = "http"
)

// IsWorker reports whether a client id is that of Chronik's own share consumers. Where a group's configs are not set,
// they get safer defaults than Kafka's clients: they begin at the earliest job, read committed jobs, and drop none.
func IsWorker(clientID string) bool {
	return clientID == HTTPClient || strings.HasPrefix(clientID, WorkerClient)
}

// NoShareSession is the session epoch of a ShareAcknowledge that needs no session. Any node forwards such
// acknowledgements to the partition leaders, which reject them unless the member holds the records' acquisition
// locks.
const NoShareSession = math.MinInt32

// RequeuedSuffix ends the name of a share group without members that records which dead-letter records were requeued.
const RequeuedSuffix = ".requeued"

// Jobs describes the records of a share group in one partition that wait, are at risk, or were dropped.
type Jobs struct {
	// Scheduled counts the records that are not due yet, and Blocked the others that wait for an earlier record
	// with the same key.
	Scheduled int64 `json:"scheduled,omitempty"`
	Blocked   int64 `json:"blocked,omitempty"`
	// Risk says why retention will soon delete unfinished records (share.Risk).
	Risk string `json:"risk,omitempty"`
	// Dropped counts the failed records that the leader's node has discarded for lack of a dead-letter topic. It
	// returns to 0 a day after the latest.
	Dropped int64 `json:"dropped,omitempty"`
	// StalledSeconds says for how long records have waited while the group finished none. It is 0 below five minutes.
	StalledSeconds int64 `json:"stalled_seconds,omitempty"`
	// Finished encodes the finished offset ranges above the group's start offset (share.Finished).
	Finished []byte `json:"finished,omitempty"`
}
