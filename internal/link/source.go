package link

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"

	"github.com/google/uuid"
	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/clock"
	"github.com/chronik-go/chronik/internal/metadata"
	"github.com/chronik-go/chronik/internal/partition"
	"github.com/chronik-go/chronik/internal/record"
)

// Conn is a connection to a broker of a source. One goroutine at a time uses it.
type Conn interface {
	// Ask sets a request's version, sends it, and returns the answer, whose byte slices are valid
	// until the next call. After an error the connection must be closed.
	Ask(ctx context.Context, req kmsg.Request) (kmsg.Response, error)
	Close()
}

// source is one goroutine's client of a link's source.
type source struct {
	s    *Service
	link string
	// cluster is the id that each broker must have. If it is empty, the first one sets it.
	cluster string
	conns   map[string]Conn // by address; "" is any broker
	dialed  int             // counts the connections ever made
}

func (s *Service) source(link, cluster string) *source {
	return &source{s, link, cluster, map[string]Conn{}, 0}
}

func (c *source) close() {
	for _, conn := range c.conns {
		conn.Close()
	}
	clear(c.conns)
}

func (c *source) connect(ctx context.Context, addr string) (Conn, error) {
	if conn := c.conns[addr]; conn != nil {
		return conn, nil
	}
	ctx, cancel := clock.WithTimeout(ctx, c.s.Clock, c.s.Timeout)
	defer cancel()
	conn, err := c.s.Dial(ctx, c.link, addr)
	if err != nil {
		return nil, err
	}
	resp, err := conn.Ask(ctx, &kmsg.MetadataRequest{Topics: []kmsg.MetadataRequestTopic{}})
	if err == nil {
		switch id := text(resp.(*kmsg.MetadataResponse).ClusterID); {
		case id == "":
			err = errors.New("the source names no cluster id")
		case id == c.s.Image().ClusterID:
			err = fmt.Errorf("the source is this cluster itself: correct bootstrap.servers in %s.properties", c.link)
		case id != cmp.Or(c.cluster, id):
			err = fmt.Errorf("%s.properties leads to the cluster %s, but the link is for %s", c.link, id, c.cluster)
		default:
			c.cluster, c.conns[addr], c.dialed = id, conn, c.dialed+1
			return conn, nil
		}
	}
	conn.Close()
	return nil, err
}

func text(s *string) string { return *cmp.Or(s, new("")) }

// ask asks a broker. Brokers close connections that are idle, or whose login has expired, so it
// tries a new one if an old one breaks.
func ask[R kmsg.Response](ctx context.Context, c *source, addr string, req kmsg.Request) (none R, err error) {
	old, timeout := c.conns[addr] != nil, c.s.Timeout
	conn, err := c.connect(ctx, addr)
	if err != nil {
		return none, err
	}
	if req.Key() == kmsg.Fetch.Int16() {
		timeout *= 6 // for megabytes on a slow line
	}
	limited, cancel := clock.WithTimeout(ctx, c.s.Clock, timeout)
	defer cancel()
	resp, err := conn.Ask(limited, req)
	if err == nil {
		return resp.(R), nil
	}
	conn.Close()
	if delete(c.conns, addr); old && limited.Err() == nil {
		return ask[R](ctx, c, addr, req)
	}
	return none, err
}

// layout is the source's metadata.
type layout struct {
	brokers []string // addresses, sorted
	topics  map[string]*sourceTopic
}

type sourceTopic struct {
	id         uuid.UUID
	internal   bool
	err        error
	partitions []leader // by index
}

// leader is a partition at the source. addr is empty while it has no leader.
type leader struct {
	record.TopicPartition
	addr  string
	epoch int32
}

var (
	errGone     = errors.New("the topic was deleted at the source")
	errNoLeader = errors.New("it has no leader at the source")
)

// topic returns the source of a mirror.
func (l *layout) topic(name string, m *metadata.Mirror) (*sourceTopic, error) {
	switch t := l.topics[name]; {
	case t == nil || errors.Is(t.err, kerr.UnknownTopicOrPartition):
		return nil, errGone
	case t.err != nil:
		return nil, fmt.Errorf("the source answers %w", t.err)
	case t.id != m.Topic:
		return nil, fmt.Errorf("%w, and created again", errGone)
	default:
		return t, nil
	}
}

// leader returns the source of a mirror's partition.
func (l *layout) leader(name string, m *metadata.Mirror, index int32) (leader, error) {
	t, err := l.topic(name, m)
	if err != nil || int(index) >= len(t.partitions) || t.partitions[index].addr == "" {
		return leader{}, cmp.Or(err, errNoLeader)
	}
	return t.partitions[index], nil
}

func address(host string, port int32) string { return net.JoinHostPort(host, fmt.Sprint(port)) }

// layout describes some topics, or all for nil. It has none created.
func (c *source) layout(ctx context.Context, names []string) (*layout, error) {
	req := &kmsg.MetadataRequest{}
	if names != nil {
		req.Topics = make([]kmsg.MetadataRequestTopic, len(names))
	}
	for i := range names {
		req.Topics[i].Topic = &names[i]
	}
	resp, err := ask[*kmsg.MetadataResponse](ctx, c, "", req)
	if err != nil {
		return nil, err
	}
	addrs := map[int32]string{}
	for _, b := range resp.Brokers {
		addrs[b.NodeID] = address(b.Host, b.Port)
	}
	l := &layout{slices.Sorted(maps.Values(addrs)), map[string]*sourceTopic{}}
	for _, rt := range resp.Topics {
		name, t := text(rt.Topic), &sourceTopic{rt.TopicID, rt.IsInternal, kerr.ErrorForCode(rt.ErrorCode), make([]leader, len(rt.Partitions))}
		for _, p := range rt.Partitions {
			if p.Partition < 0 || int(p.Partition) >= len(t.partitions) {
				return nil, fmt.Errorf("the source describes only some partitions of %s", name)
			}
			t.partitions[p.Partition] = leader{record.TopicPartition{Topic: name, Partition: p.Partition}, addrs[p.Leader], p.LeaderEpoch}
		}
		l.topics[name] = t
	}
	return l, nil
}

// border is a kind of offset that a partition's leader knows.
type border struct {
	timestamp int64
	isolation int8
}

var logStart, highWatermark, lastStable = border{partition.TimestampEarliest, 0}, border{partition.TimestampLatest, 0}, border{partition.TimestampLatest, 1}

type offsets map[record.TopicPartition]int64

// of returns the offsets of all partitions of a topic, or nil if one is missing.
func (o offsets) of(t *sourceTopic) (all []int64) {
	for _, p := range t.partitions {
		offset, ok := o[p.TopicPartition]
		if !ok {
			return nil
		}
		all = append(all, offset)
	}
	return all
}

// offsets returns the offsets that it could get, and the first error.
func (c *source) offsets(ctx context.Context, which border, partitions ...leader) (out offsets, first error) {
	out, requests := offsets{}, map[string]*kmsg.ListOffsetsRequest{}
	for _, p := range partitions {
		if p.addr == "" {
			first = cmp.Or(first, fmt.Errorf("%s-%d: %w", p.Topic, p.Partition, errNoLeader))
			continue
		}
		req := cmp.Or(requests[p.addr], &kmsg.ListOffsetsRequest{ReplicaID: -1, IsolationLevel: which.isolation})
		if n := len(req.Topics); n == 0 || req.Topics[n-1].Topic != p.Topic {
			req.Topics = append(req.Topics, kmsg.ListOffsetsRequestTopic{Topic: p.Topic})
		}
		t := &req.Topics[len(req.Topics)-1]
		t.Partitions = append(t.Partitions, kmsg.ListOffsetsRequestTopicPartition{Partition: p.Partition, CurrentLeaderEpoch: p.epoch, Timestamp: which.timestamp})
		requests[p.addr] = req
	}
	for _, addr := range slices.Sorted(maps.Keys(requests)) {
		resp, err := ask[*kmsg.ListOffsetsResponse](ctx, c, addr, requests[addr])
		if first = cmp.Or(first, err); err != nil {
			continue
		}
		for _, t := range resp.Topics {
			for _, p := range t.Partitions {
				if err := kerr.ErrorForCode(p.ErrorCode); err != nil {
					first = cmp.Or(first, fmt.Errorf("%s-%d: the source answers %w", t.Topic, p.Partition, err))
				} else if p.Offset >= 0 {
					out[record.TopicPartition{Topic: t.Topic, Partition: p.Partition}] = p.Offset
				}
			}
		}
	}
	if first == nil && len(out) < len(partitions) {
		first = errors.New("the source names the offsets of only some partitions")
	}
	return out, first
}

// leaders returns the source's partitions of some mirrors, as far as they exist.
func (l *layout) leaders(topics []*metadata.Topic) (all []leader) {
	for _, t := range topics {
		if from, err := l.topic(t.Name, t.Mirror); err == nil {
			all = append(all, from.partitions...)
		}
	}
	return all
}

// mirrors returns which of the source's own topics are or were mirrors. Only Chronik names any.
func (c *source) mirrors(ctx context.Context) (map[string]*metadata.Mirror, error) {
	req := kmsg.NewPtrDescribeClusterRequest()
	query, _ := json.Marshal(metadata.LinkQuery{Stored: true}) // texts can't fail
	req.UnknownTags.Set(metadata.LinksTag, query)
	resp, err := ask[*kmsg.DescribeClusterResponse](ctx, c, "", req)
	if errors.Is(err, errors.ErrUnsupported) {
		return nil, nil
	} else if err != nil {
		return nil, err
	}
	var links []metadata.LinkStatus
	resp.UnknownTags.Each(func(tag uint32, b []byte) {
		if tag == metadata.LinksTag {
			err = json.Unmarshal(b, &links)
		}
	})
	out := map[string]*metadata.Mirror{}
	for _, l := range links {
		for _, m := range l.Mirrors {
			out[m.Name] = &m.Mirror
		}
	}
	return out, err
}
