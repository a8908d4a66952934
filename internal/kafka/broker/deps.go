package broker

import (
	"github.com/chronik-go/chronik/internal/kafka/proxy"
	"github.com/chronik-go/chronik/internal/raft/multiraft"
)

// This file has the dependencies that only single APIs have. Package request has the common ones.

// DataDir is the directory that holds this node's partitions.
type DataDir interface {
	// Path is absolute.
	Path() string
	// Space returns the size of its volume and the free space, in bytes.
	Space() (total, free uint64, err error)
}

// Quorum is the local replica of the metadata log's Raft group; *multiraft.Replica is one.
type Quorum interface {
	Status() multiraft.Status
	// Progress returns how far the log of every replica has come. Only the leader knows. done is
	// called once and must not block.
	Progress(done func(term uint64, all []multiraft.Progress, err error))
}

// Forwarder reaches other nodes; transport.Client is one.
type Forwarder = proxy.Forwarder
