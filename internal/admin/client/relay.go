package client

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"
	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

const (
	// relayAttempts is how many connections are tried for one that is relayed. A load balancer may choose nodes that are
	// down.
	relayAttempts = 16
	// relayTimeout bounds the request for a relay.
	relayTimeout = 5 * time.Second
	// maxVersionsBytes bounds the response to ApiVersions.
	maxVersionsBytes = 64 << 10
)

var (
	errNoRelay         = errors.New("the endpoint does not relay requests to single nodes")
	errNodeUnreachable = errors.New("behind the single endpoint")
)

// DialFunc opens a connection, with TLS if the listener needs it.
type DialFunc func(ctx context.Context, network, addr string) (net.Conn, error)

// RevealNodes replaces Client and Admin with clients that see the real nodes and replicas, behind a single endpoint with
// the given address. It closes the replaced client. It changes nothing if the address is empty, or if the nodes can't
// relay: checks that depend on the replicas then return diagnose.ErrProxyMode.
func (s *Cluster) RevealNodes(ctx context.Context, endpoint string, dial DialFunc) error {
	if endpoint == "" {
		return nil
	}

	seeds, _ := s.Client.OptValue(kgo.SeedBrokers).([]string)
	relay := relayDialer{dial: dial, endpoints: slices.Concat([]string{endpoint}, seeds)}
	probe, err := relay.connect(ctx, "tcp", endpoint)
	if err != nil {
		return nil
	}
	probe.Close()

	relayed, err := kgo.NewClient(append(slices.Clone(s.Client.Opts()), kgo.Dialer(relay.connect))...)
	if err != nil {
		return err
	}

	s.Client.Close()
	s.Client = relayed
	s.Admin = kadm.NewClient(relayed)
	return relayed.Ping(ctx)
}

// relayDialer connects to the nodes behind a single endpoint (adminapi.Relay).
type relayDialer struct {
	dial      DialFunc
	endpoints []string // These addresses are tried in turn.
}

// connect implements kgo.Dialer.
func (d relayDialer) connect(ctx context.Context, network, addr string) (net.Conn, error) {
	var err error
	for attempt := range relayAttempts {
		var conn net.Conn
		conn, err = d.dial(ctx, network, d.endpoints[attempt%len(d.endpoints)])
		if err != nil {
			continue
		}

		err = requestRelay(conn, relayedNode(addr))
		if err == nil {
			return conn, nil
		}

		conn.Close()
		if errors.Is(err, errNodeUnreachable) {
			break
		}
	}
	return nil, &net.OpError{Op: "dial", Net: network, Err: err}
}

// relayedNode returns the node in an address of the form ID@HOST:PORT, and adminapi.AnyNode for a bootstrap address.
func relayedNode(addr string) int32 {
	id, _, found := strings.Cut(strings.TrimPrefix(addr, "["), "@")
	node, err := strconv.ParseInt(id, 10, 32)
	if !found || err != nil {
		return adminapi.AnyNode
	}
	return int32(node)
}

// requestRelay has a new connection relayed to a node.
func requestRelay(conn net.Conn, node int32) error {
	req := kmsg.NewPtrApiVersionsRequest()
	req.SetVersion(3) // This is the first version with tagged fields.
	req.ClientSoftwareName = "chronik"
	req.ClientSoftwareVersion = "relay"
	adminapi.Put(&req.UnknownTags, adminapi.RelayTag, adminapi.Relay{Node: node})

	resp, err := askVersions(conn, req)
	if err != nil {
		return err
	}

	result, err := adminapi.Get[adminapi.RelayResult](&resp.UnknownTags, adminapi.RelayTag)
	if err != nil {
		return errNoRelay
	}
	if result.Error != "" {
		return fmt.Errorf("%s %w", result.Error, errNodeUnreachable)
	}
	return nil
}

// askVersions makes the first request on a connection.
func askVersions(conn net.Conn, req *kmsg.ApiVersionsRequest) (*kmsg.ApiVersionsResponse, error) {
	if err := conn.SetReadDeadline(time.Now().Add(relayTimeout)); err != nil {
		return nil, err
	}

	formatter := kmsg.NewRequestFormatter(kmsg.FormatterClientID(adminapi.CommandLineClient))
	if _, err := conn.Write(formatter.AppendRequest(nil, req, 0)); err != nil {
		return nil, err
	}

	var header struct{ Size, CorrelationID int32 }
	if err := binary.Read(conn, binary.BigEndian, &header); err != nil {
		return nil, err
	}
	size := int(header.Size) - binary.Size(header.CorrelationID)
	if size < 0 || size > maxVersionsBytes {
		return nil, errNoRelay
	}

	body := make([]byte, size)
	if _, err := io.ReadFull(conn, body); err != nil {
		return nil, err
	}

	resp := req.ResponseKind().(*kmsg.ApiVersionsResponse)
	if err := resp.ReadFrom(body); err != nil {
		return nil, err
	}
	return resp, conn.SetReadDeadline(time.Time{})
}
