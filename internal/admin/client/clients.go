package client

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"time"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

var errNoClients = errors.New("this cluster does not list its clients: only Chronik does")

// Clients returns the clients of the whole cluster.
func (s *Cluster) Clients(ctx context.Context, q adminapi.ClientQuery) (*adminapi.ClientList, error) {
	return describeTagged[adminapi.ClientList](ctx, s, adminapi.ClientsTag, q, errNoClients)
}

// MissingClients returns an error if a list lacks the clients of some nodes.
func MissingClients(list *adminapi.ClientList) error {
	if len(list.SilentNodes) == 0 {
		return nil
	}
	return fmt.Errorf("the list of clients is incomplete: %s did not respond", NodesNamed(list.SilentNodes))
}

// OwnClientsOnly explains adminapi.ClientList.OwnOnly.
const OwnClientsOnly = "Only your own clients are listed. Seeing those of other users needs the permission to describe the cluster."

// Period is the length in seconds of the period that counts cover. Its methods format them for tables.
type Period float64

// Rate returns a count per second.
func (p Period) Rate(count int64) string {
	rate := float64(count) / float64(p)
	if count == 0 || rate >= 10 {
		return fmt.Sprintf("%.0f", rate)
	}
	return fmt.Sprintf("%.2f", rate)
}

// ByteRate returns a size per second, rounded up.
func (p Period) ByteRate(bytes int64) string {
	return Size(int64(math.Ceil(float64(bytes) / float64(p))))
}

// Delay returns a total delay.
func (Period) Delay(millis int64) string {
	delay := time.Duration(millis) * time.Millisecond
	if delay > time.Second {
		delay = delay.Round(time.Second)
	}
	return delay.String()
}

// Escaped makes a text that a client has chosen safe for a terminal.
func Escaped(text string) string {
	quoted := strconv.Quote(text)
	return quoted[1 : len(quoted)-1]
}
