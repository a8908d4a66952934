package wal

import (
	"time"

	"go.etcd.io/raft/v3/raftpb"
)

// Checkpoint ties the applied state of a Raft group to a Raft index. Everything up to Index is
// durable, either elsewhere (in segments that were synced) or in State itself. So a restart begins
// at Index (rule 7 of docs/internals/raft.md).
type Checkpoint struct {
	Index     uint64
	Term      uint64
	ConfState *raftpb.ConfState // nil has no members
	// State is the data that the state machine needs to restart at Index. The log does not
	// interpret it.
	State []byte
	// Local describes this node's files. Unlike State it is never sent to another node, and it may
	// change while Index stays the same.
	Local []byte
}

// size returns the bytes that the checkpoint holds for its state machine.
func (cp *Checkpoint) size() int { return len(cp.State) + len(cp.Local) }

// Write is the data that one Raft group asks the log to store. The writes of a Raft group take
// effect in the order of its Append calls.
type Write struct {
	Group uint64
	// Topic names the groups that share one turn while the disk is saturated (turns.go).
	Topic string
	// CatchUp says that the entries are committed already, so that no quorum waits for them.
	CatchUp bool
	// HardState replaces term, vote and commit index, unless it is nil or empty. It must not be changed any more.
	HardState *raftpb.HardState
	// Entries replace all entries from Entries[0].Index on. They must not be changed any
	// more, because the log writes them to the file later, and keeps them in memory for readers.
	Entries []*raftpb.Entry
	// Install, if set, replaces the checkpoint and all entries by those of a snapshot: the log then
	// begins at Install.Index+1. It takes effect before Entries.
	Install *Checkpoint
	// Sync asks for the write to be durable before Done is called. Without it Done is called once
	// this write has been handed to the kernel and all earlier writes of the Raft group are done.
	// That is enough for a commit index.
	Sync bool
	// SyncWithin, if it is set and Sync is not, makes this a cached write: Done may be called
	// before the write is durable, and a sync begins within this time. The caller may acknowledge
	// the entries at Done if it obeys Group.Forgot after each Open.
	SyncWithin time.Duration
	// Done, if set, is called once, by Step, in the order of the Raft group's Append calls. It must
	// not block. The errors are those of Append, and the failure that stopped the log
	// (Options.OnFatal).
	Done func(error)
}

// Damage says where the log of a Raft group is corrupt. Its replica must not vote, since votes may
// be lost, and is replaced.
type Damage struct {
	File   string
	Offset int64
	Reason string
}
