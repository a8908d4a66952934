package adminapi

import (
	"cmp"

	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// LinkQuery asks about links.
type LinkQuery struct {
	// Name selects one link, with details for each partition. If Name is empty, the response has all links without
	// those details.
	Name string
	// Stored limits the response to the state that is stored in the cluster metadata, and includes the topics of
	// deleted links.
	Stored bool
}

// LinkStatus describes a link.
type LinkStatus struct {
	Name string `json:"name"`
	metadata.LinkSettings
	Paused  bool           `json:"paused"`
	Mirrors []MirrorStatus `json:"mirrors"`
	// Problems lists the errors that need an operator. Notes say what the link does not copy, and what a promotion is
	// waiting for.
	Problems []string `json:"problems,omitempty"`
	Notes    []string `json:"notes,omitempty"`
	// Obstacles has all notes about the promotions of single topics, even if Notes is cut short.
	Obstacles []Obstacle `json:"obstacles,omitempty"`
}

// Obstacle is the note that says what the promotion of a topic waits for.
type Obstacle struct {
	Topic string `json:"topic"`
	Note  string `json:"note"`
}

// MirrorStatus describes a topic of a link.
type MirrorStatus struct {
	Name string `json:"name"`
	metadata.Mirror
	Progress
	Partitions []MirrorPartition `json:"partitions,omitempty"`
}

// Progress is the replication lag of one or more mirror partitions. After a promotion it is the lag at the time of
// the promotion.
type Progress struct {
	// Lag is the distance to the source's last known end offset. LagMs is the age of the newest source end offset
	// that the mirror has reached.
	Lag   int64 `json:"lag"`
	LagMs int64 `json:"lag_ms"`
	// Missed counts the offsets that the source deleted before they were copied.
	Missed int64 `json:"missed"`
	// Open counts the open transactions, or those that the promotion has aborted.
	Open int `json:"open_transactions"`
	// Failure says why copying has stopped permanently, and Waits why it has stopped for now.
	Failure string `json:"failure,omitempty"`
	Waits   string `json:"waits,omitempty"`
}

// Add includes the progress of further partitions.
func (p *Progress) Add(o Progress) {
	p.Lag, p.LagMs, p.Missed, p.Open = p.Lag+o.Lag, max(p.LagMs, o.LagMs), p.Missed+o.Missed, p.Open+o.Open
	p.Failure, p.Waits = cmp.Or(p.Failure, o.Failure), cmp.Or(p.Waits, o.Waits)
}

// MirrorPartition describes a partition of a mirror.
type MirrorPartition struct {
	Index int32 `json:"partition"`
	// End is the offset after the last copied record, -1 if it is unknown.
	End int64 `json:"end"`
	Progress
}

// LinkCommand is a subcommand of chronik link.
type LinkCommand struct {
	Verb, Name string
	// Execute is false if the command is only checked.
	Execute  bool
	Settings metadata.LinkSettings // for the verb create
	// Topics names the topics for the verbs promote and adopt, and All selects every eligible topic instead. The verb
	// verify accepts one topic.
	Topics    []string
	All       bool
	Force     bool // for the verb promote, as is Skip (see metadata.Mirror.Forced)
	Skip      int64
	Partition int32 // for the verb verify, as is the start offset From
	From      int64
}

// LinkResult answers a LinkCommand.
type LinkResult struct {
	Error string `json:"error,omitempty"`
	// Topics are those that the command concerns.
	Topics   []LinkedTopic `json:"topics"`
	Notes    []string      `json:"notes,omitempty"`
	Compared Compared      `json:"compared,omitzero"`
}

// LinkedTopic is a topic in a LinkResult.
type LinkedTopic struct {
	Name       string `json:"name"`
	Partitions int    `json:"partitions"`
	Offsets    int64  `json:"offsets,omitempty"` // how many offsets a new link has to copy
	Version    int64  `json:"version,omitempty"` // metadata.Mirror.Version, once the promotion has begun
}

// Compared is the result of comparing a part of a partition with its source.
type Compared struct {
	// Next is the offset at which to continue. End is the end of the records that both sides have outside open
	// transactions.
	Next, End int64
	// Equal counts the records that match. Compacted counts the records of a compacted topic that one side lacks.
	Equal, Compacted int64
	// Lag counts the offsets that a mirror lacks at its end.
	Lag int64
	// Difference describes the first mismatch.
	Difference string
}
