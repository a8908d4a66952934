// Package client is the admin client that the command line and the console share. It queries a running cluster and
// applies changes. It uses the Kafka protocol, with the permissions of the client that it is given. The command line
// renders the results as tables, the console as pages, and both as the same JSON.
//
// A move is a partition reassignment. In single-endpoint mode, a listener presents the whole cluster as one broker.
//
// The bucket is the object storage for tiered topics and backups. A link copies topics from another cluster, and each
// copy is a mirror. A job is a record that a share group consumes, and a dead letter is the record that is written to a
// dead-letter topic for a failed job. A position is a place in a log as users type it, such as an offset, a time or
// "end".
package client

import (
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/base/clock"
)

// Cluster is a user's connection to a cluster.
type Cluster struct {
	Client *kgo.Client
	Admin  *kadm.Client
	// Timeout is how long brokers may take to carry out a change.
	Timeout time.Duration
	// Clock gives records their timestamps, and resolves relative times. Nil stands for this machine's.
	Clock clock.Clock
	// Zone is the time zone of times without one, nil for this machine's.
	Zone *time.Location
	// Schemas is the schema registry. Only changes of schemas use it.
	Schemas SchemaAPI
	// Note receives informational messages that do not invalidate a result. An empty text means no
	// message. The same message may be passed more than once.
	Note func(text string)
}

// now returns the time in the user's zone.
func (s *Cluster) now() time.Time {
	now := time.Now()
	if s.Clock != nil {
		now = s.Clock.Now()
	}
	if s.Zone == nil {
		return now
	}
	return now.In(s.Zone)
}
