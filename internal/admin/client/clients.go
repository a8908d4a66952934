package client

import (
	"context"
	"errors"
	"fmt"
	"math"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

var errNoClients = errors.New("this cluster does not list its clients: that needs nodes of Chronik 0.7.0 or later")

// Clients returns the clients of the whole cluster. During an upgrade it looks for a node that knows the query.
func (s *Cluster) Clients(ctx context.Context, q adminapi.ClientQuery) (*adminapi.ClientList, error) {
	list, err := describeTagged[adminapi.ClientList](ctx, s, adminapi.ClientsTag, q, errNoClients)
	if !errors.Is(err, errNoClients) {
		return list, err
	}

	brokers, err := s.Admin.ListBrokers(ctx)
	if err != nil {
		return nil, err
	}
	for _, id := range brokers.NodeIDs() {
		req := kmsg.NewPtrDescribeClusterRequest()
		adminapi.Put(&req.UnknownTags, adminapi.ClientsTag, q)
		resp, err := req.RequestWith(ctx, s.Client.Broker(int(id)))
		if err == nil && adminapi.Has(&resp.UnknownTags, adminapi.ClientsTag) {
			return readTagged[adminapi.ClientList](&resp.UnknownTags, adminapi.ClientsTag, errNoClients)
		}
	}
	return nil, errNoClients
}

// MissingClients returns an error if a list lacks the clients of some nodes.
func MissingClients(list *adminapi.ClientList) error {
	var reasons []string
	if len(list.SilentNodes) > 0 {
		reasons = append(reasons, NodesNamed(list.SilentNodes)+" did not respond")
	}
	if len(list.OlderNodes) > 0 {
		reasons = append(reasons, NodesNamed(list.OlderNodes)+" must be upgraded to count clients")
	}

	if len(reasons) == 0 {
		return nil
	}
	return fmt.Errorf("the list of clients is incomplete: %s", strings.Join(reasons, ", and "))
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
