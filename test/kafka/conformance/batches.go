package conformance

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"net"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/storage/batchgen"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// This file tests how a broker handles record batches of every shape (internal/storage/batchgen): whether
// it accepts them into topics with several configurations, and how consumers read them.

// batchTopics are the topics, named after their special configuration.
var batchTopics = []struct {
	name    string
	configs []string
}{
	{"plain", nil},
	{"compacted", []string{"cleanup.policy", "compact"}},
	{"append time", []string{"message.timestamp.type", "LogAppendTime"}},
	{"compressed", []string{"compression.type", "lz4"}},
	{"uncompressed", []string{"compression.type", "uncompressed"}},
	{"within an hour", []string{"message.timestamp.before.max.ms", "3600000"}},
}

// RecordBatches sends batches of every shape to the cluster of the broker at addr, and writes the
// results to a file. The names of the topics that it creates begin with prefix.
func RecordBatches(addr, prefix, to string) error {
	answers, err := playBatches(addr, prefix)
	if err != nil {
		return err
	}
	var b bytes.Buffer
	for _, k := range slices.Sorted(maps.Keys(answers)) {
		fmt.Fprintf(&b, "%s\t%s\n", k, answers[k])
	}
	return os.WriteFile(to, b.Bytes(), 0o644)
}

// loadBatches reads a file of RecordBatches.
func loadBatches(name string) (map[string]string, error) {
	f, err := os.Open(name)
	if err != nil {
		return nil, err
	}
	defer f.Close()
	out := map[string]string{}
	for s := bufio.NewScanner(f); s.Scan(); {
		k, v, ok := strings.Cut(s.Text(), "\t")
		if !ok {
			return nil, fmt.Errorf("%s: %q has no tab", name, s.Text())
		}
		out[k] = v
	}
	return out, nil
}

// playBatches sends the batches, and returns the results by topic and shape.
func playBatches(addr, prefix string) (map[string]string, error) {
	c, err := dial(addr)
	if err != nil {
		return nil, err
	}
	defer c.nc.Close()
	out := map[string]string{}
	for i, t := range batchTopics {
		topic := fmt.Sprintf("%s-%d-%d", prefix, i, time.Now().UnixNano())
		if err := makeTopic(c, topic, t.configs); err != nil {
			return nil, fmt.Errorf("making %s: %w", topic, err)
		}
		if err := playTopic(c, topic, t.name, out); err != nil {
			return nil, fmt.Errorf("%s: %w", t.name, err)
		}
		del := kmsg.NewPtrDeleteTopicsRequest()
		del.Version, del.TimeoutMillis, del.TopicNames = 4, 15_000, []string{topic}
		if _, err := c.request(del); err != nil {
			return nil, err
		}
	}
	return out, nil
}

// playTopic sends a batch of each shape to the leader of a topic.
func playTopic(c *conn, topic, name string, out map[string]string) error {
	leader, err := dialLeader(c, topic)
	if err != nil {
		return err
	}
	defer leader.nc.Close()
	for _, s := range batchgen.Shapes() {
		answer, err := sendShape(leader, topic, s)
		if err != nil {
			return fmt.Errorf("%s: %w", s.Name, err)
		}
		out[name+": "+s.Name] = answer
	}
	return nil
}

// dialLeader waits until the only partition of a topic has a leader, and connects to it.
func dialLeader(c *conn, topic string) (*conn, error) {
	req := kmsg.NewPtrMetadataRequest()
	req.Version = 5
	t := kmsg.NewMetadataRequestTopic()
	t.Topic = &topic
	req.Topics = append(req.Topics, t)
	for end := time.Now().Add(patience); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		resp, err := c.request(req)
		if err != nil {
			return nil, err
		}
		m := resp.(*kmsg.MetadataResponse)
		if len(m.Topics) != 1 || len(m.Topics[0].Partitions) != 1 || m.Topics[0].Partitions[0].ErrorCode != 0 {
			continue
		}
		for _, b := range m.Brokers {
			if b.NodeID == m.Topics[0].Partitions[0].Leader {
				return dial(net.JoinHostPort(b.Host, strconv.Itoa(int(b.Port))))
			}
		}
	}
	return nil, fmt.Errorf("%s has no leader", topic)
}

func makeTopic(c *conn, name string, configs []string) error {
	req := kmsg.NewPtrCreateTopicsRequest()
	req.Version, req.TimeoutMillis = 5, 15_000
	t := kmsg.NewCreateTopicsRequestTopic()
	t.Topic, t.NumPartitions, t.ReplicationFactor = name, 1, -1
	for i := 0; i < len(configs); i += 2 {
		t.Configs = append(t.Configs, kmsg.CreateTopicsRequestTopicConfig{Name: configs[i], Value: &configs[i+1]})
	}
	req.Topics = append(req.Topics, t)
	resp, err := c.request(req)
	if err != nil {
		return err
	}
	return kerr.ErrorForCode(resp.(*kmsg.CreateTopicsResponse).Topics[0].ErrorCode)
}

// sendShape produces three records in a batch of a shape, and describes the result.
func sendShape(c *conn, topic string, s batchgen.Shape) (string, error) {
	now := time.Now().UnixMilli()
	content := batchgen.Plain(
		batchgen.Record{Key: []byte("k0"), Value: []byte("the first value"), Time: now - 3000},
		batchgen.Record{
			Key: []byte("k1"), Value: []byte("the second value"), Time: now - 1000,
			Headers: []batchgen.RecordHeader{{Key: "h", Value: []byte("1")}, {Key: "n"}},
		},
		batchgen.Record{Key: []byte("k2"), Value: []byte("the third value"), Time: now - 2000},
	)
	p := kmsg.NewProduceRequestTopicPartition()
	p.Records = s.Batch(content)
	t := kmsg.NewProduceRequestTopic()
	t.Topic, t.Partitions = topic, append(t.Partitions, p)
	req := kmsg.NewPtrProduceRequest()
	req.Version, req.Acks, req.TimeoutMillis, req.Topics = 9, -1, 15_000, append(req.Topics, t)
	end := time.Now().Add(patience)
	for {
		answer, err := c.request(req)
		if err != nil {
			return "", err
		}
		r := answer.(*kmsg.ProduceResponse).Topics[0].Partitions[0]
		switch err := kerr.ErrorForCode(r.ErrorCode); {
		case err == nil:
			return readBack(c, topic, r.BaseOffset, now)
		case (errors.Is(err, kerr.UnknownTopicOrPartition) || errors.Is(err, kerr.NotLeaderForPartition)) && time.Now().Before(end):
			time.Sleep(50 * time.Millisecond) // the topic is new
		default:
			var blamed []int32
			for _, e := range r.ErrorRecords {
				blamed = append(blamed, e.RelativeOffset)
			}
			if len(blamed) == 0 {
				return "refused: " + err.(*kerr.Error).Message, nil
			}
			return fmt.Sprintf("refused: %s, records %v", err.(*kerr.Error).Message, blamed), nil
		}
	}
}

// readBack fetches the stored batches from an offset on.
func readBack(c *conn, topic string, from, now int64) (string, error) {
	p := kmsg.NewFetchRequestTopicPartition()
	p.FetchOffset, p.PartitionMaxBytes, p.CurrentLeaderEpoch, p.LastFetchedEpoch = from, 1<<20, -1, -1
	t := kmsg.NewFetchRequestTopic()
	t.Topic, t.Partitions = topic, append(t.Partitions, p)
	req := kmsg.NewPtrFetchRequest()
	req.Version, req.ReplicaID, req.MaxWaitMillis, req.MinBytes, req.MaxBytes, req.SessionEpoch = 12, -1, 5000, 1, 1<<20, -1
	req.Topics = append(req.Topics, t)
	answer, err := c.request(req)
	if err != nil {
		return "", err
	}
	r := answer.(*kmsg.FetchResponse).Topics[0].Partitions[0]
	if r.ErrorCode != 0 {
		return "stored, then " + kerr.ErrorForCode(r.ErrorCode).Error(), nil
	}
	var said []string
	for b := r.RecordBatches; len(b) > 0; {
		h, err := record.ParseHeader(b)
		if err != nil || h.Size() > len(b) {
			return "", fmt.Errorf("half a batch is stored: %w", err)
		}
		said = append(said, describe(b[:h.Size()], h, from, now))
		b = b[h.Size():]
	}
	return strings.Join(said, " and "), nil
}

// describe returns the fields of batches that may differ, with times and offsets relative to the
// given ones.
func describe(b []byte, h record.Header, from, now int64) string {
	at := func(ms int64) string {
		switch d := ms - now; {
		case h.TimestampType() == record.LogAppendTime && d >= 0 && d < 60_000:
			return "appended"
		case d > -1e9 && d < 1e9:
			return fmt.Sprintf("now%+d", d)
		}
		return fmt.Sprint(ms)
	}
	out := fmt.Sprintf("stored: attributes %#x, base %+d, last %d, first %s, largest %s, producer %d/%d/%d, %d records", uint16(h.Attributes), h.BaseOffset-from,
		h.LastOffsetDelta, at(h.BaseTimestamp), at(h.MaxTimestamp), h.ProducerID, h.ProducerEpoch, h.BaseSequence, h.Count)
	if crc32.Checksum(b[21:], crc32.MakeTable(crc32.Castagnoli)) != h.CRC {
		out += ", a wrong CRC"
	}
	err := record.Records(b, 1<<20, func(r record.Record) error {
		out += fmt.Sprintf("; %d %s %q=%q", r.OffsetDelta, at(r.Timestamp), r.Key, r.Value)
		for _, h := range r.Headers {
			out += fmt.Sprintf(" %s:%q", h.Key, h.Value)
		}
		return nil
	})
	if err != nil {
		out += "; unreadable"
	}
	return out
}
