// Package client asks a running cluster about its state, finds problems and their remedies, and
// carries out changes. It uses Kafka's protocol, with the permissions of the client that it is
// given. The command line shows the answers as tables, the console as pages, and both as the same
// JSON.
package client

import (
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
)

// Cluster is a user's connection to a cluster.
type Cluster struct {
	Client *kgo.Client
	Admin  *kadm.Client
	// Timeout is how long brokers may take to carry out a change.
	Timeout time.Duration
	// Zone is the time zone of times without one, nil for this machine's.
	Zone *time.Location
	// Note takes remarks about an answer, which is valid without them. An empty text is no remark.
	// It may be called again with the same one.
	Note func(text string)
}

// now returns the time in the user's zone.
func (s *Cluster) now() time.Time {
	if s.Zone == nil {
		return time.Now()
	}
	return time.Now().In(s.Zone)
}
