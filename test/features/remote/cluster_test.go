// Package remote measures remote replication on real processes: three nodes in three racks, and an S3 server behind
// proxies that add S3's latency. Its bounds hold only on an otherwise idle machine. make suite NAME=remote runs it.
package remote

import (
	"bytes"
	"context"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kadm"

	"github.com/chronik-go/chronik/internal/base/clock"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/storage/objstore/buckettest"
	"github.com/chronik-go/chronik/internal/testutil/poll"
	"github.com/chronik-go/chronik/internal/testutil/testenv"
	"github.com/chronik-go/chronik/test/support/harness"
	"github.com/chronik-go/chronik/test/support/netfault"
)

const (
	partitions    = 12
	bound         = 2 * time.Minute // of every wait
	uploadDelay   = 200 * time.Millisecond
	downloadDelay = 100 * time.Millisecond
)

var serverBinary string

func TestMain(m *testing.M) {
	if os.Getenv("CHRONIK_VERSITYGW") == "" {
		return // The tests would all be skipped, so the server need not be built.
	}
	os.Exit(harness.RunTests(m, func(bin string) { serverBinary = bin }, "chronik"))
}

// loadTime is how long a load runs.
func loadTime() time.Duration { return testenv.Duration(time.Minute) }

// slowBucket is one node's way to the S3 server. The delays are in nanoseconds.
type slowBucket struct {
	server                     http.Handler
	uploadDelay, downloadDelay atomic.Int64
	uploads, downloads         atomic.Int64
}

func (b *slowBucket) setDelays(upload, download time.Duration) {
	b.uploadDelay.Store(int64(upload))
	b.downloadDelay.Store(int64(download))
}

func (b *slowBucket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	var delay int64
	switch r.Method {
	case http.MethodPut:
		b.uploads.Add(1)
		delay = b.uploadDelay.Load()
	case http.MethodGet:
		b.downloads.Add(1)
		delay = b.downloadDelay.Load()
	}

	// The server notices that a client has given up only once the body is read.
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return
	}
	r.Body = io.NopCloser(bytes.NewReader(body))

	if err := clock.Sleep(r.Context(), clock.System{}, time.Duration(delay)); err == nil {
		b.server.ServeHTTP(w, r)
	}
}

type cluster struct {
	*harness.Cluster
	admin   *kadm.Client
	links   *netfault.Network
	buckets []*slowBucket // by node, from 0
	topics  int
}

func startCluster(t *testing.T) *cluster {
	endpoint, keys := buckettest.S3(t)
	address, err := url.Parse(strings.TrimPrefix(endpoint, "endpoint="))
	harness.Check(t, err)
	server := httputil.NewSingleHostReverseProxy(address)
	server.ErrorLog = log.New(io.Discard, "", 0)

	c := &cluster{Cluster: harness.NewForTest(t, serverBinary, 3, "--memory-limit", "1GiB")}
	for _, n := range c.Nodes {
		bucket := &slowBucket{server: server}
		bucket.setDelays(uploadDelay, downloadDelay)
		c.buckets = append(c.buckets, bucket)

		front := httptest.NewServer(bucket)
		t.Cleanup(front.Close)
		n.Use("", "--rack", fmt.Sprint("zone-", n.ID), "--remote-replication-url", "s3://tests/replication?endpoint="+front.URL+"&"+keys)
	}

	c.links = c.LinksForTest(t)
	c.RunForTest(t, bound)
	c.admin = kadm.NewClient(c.ClientForTest(t))
	return c
}

// createTopic returns the name of a new topic with remote replication, once each partition has its preferred leader.
// configs have the form NAME=VALUE. The topic is deleted with the test.
func (c *cluster) createTopic(t *testing.T, partitions int32, configs ...string) string {
	c.topics++
	name := fmt.Sprint("orders-", c.topics)
	set := map[string]*string{config.RemoteReplication: new("true")}
	for _, pair := range configs {
		key, value, _ := strings.Cut(pair, "=")
		set[key] = &value
	}

	_, err := c.admin.CreateTopic(t.Context(), partitions, 3, set, name)
	harness.Check(t, err)
	t.Cleanup(func() {
		_, _ = c.admin.DeleteTopic(context.Background(), name) // This only frees the disk for the next test.
	})

	poll.NoError(t, bound, func() error {
		m, err := c.admin.Metadata(t.Context(), name)
		if err != nil {
			return err
		}
		for _, p := range m.Topics[name].Partitions {
			if p.Leader != p.Replicas[0] {
				_, err := c.admin.ElectLeaders(t.Context(), kadm.ElectPreferredReplica, m.Topics.TopicsSet())
				return fmt.Errorf("node %d leads partition %d (election: %v)", p.Leader, p.Partition, err)
			}
		}
		return m.Topics.Error()
	})
	return name
}

// metric returns the sum of the series that begin with prefix, on all nodes.
func (c *cluster) metric(t *testing.T, prefix string) (sum float64) {
	for _, n := range c.Nodes {
		metrics, err := n.Metrics(t.Context())
		harness.Check(t, err)
		for name, value := range metrics {
			if strings.HasPrefix(name, prefix) {
				sum += value
			}
		}
	}
	return sum
}

// traffic is what the cluster has done in a time.
type traffic struct {
	// crossings is the bytes between the nodes for each byte of the producers.
	crossings float64
	// megabytes, uploads and downloads are per second.
	megabytes, uploads, downloads float64
}

func (f traffic) String() string {
	return fmt.Sprintf("%.2f MB/s, %.3f crossings, %.1f uploads/s, %.1f downloads/s", f.megabytes, f.crossings, f.uploads, f.downloads)
}

// watch returns a function that returns the traffic since the call.
func (c *cluster) watch(t *testing.T) func() traffic {
	type totals struct{ produced, crossed, uploads, downloads float64 }
	read := func() (sum totals) {
		sum.produced = c.metric(t, "chronik_broker_produced_bytes_total")
		for _, pair := range [][2]string{{"1", "2"}, {"1", "3"}, {"2", "3"}} {
			sum.crossed += float64(c.links.Counts(pair[0], pair[1]).Passed)
		}
		for _, b := range c.buckets {
			sum.uploads += float64(b.uploads.Load())
			sum.downloads += float64(b.downloads.Load())
		}
		return sum
	}

	before := read()
	began := time.Now()
	return func() traffic {
		after := read()
		seconds := time.Since(began).Seconds()
		produced := after.produced - before.produced
		return traffic{
			crossings: (after.crossed - before.crossed) / produced, megabytes: produced / seconds / 1e6,
			uploads: (after.uploads - before.uploads) / seconds, downloads: (after.downloads - before.downloads) / seconds,
		}
	}
}

// leaderEpochs returns the sum of a topic's leader epochs, which rises with each election.
func (c *cluster) leaderEpochs(t *testing.T, topic string) (sum int32) {
	m, err := c.admin.Metadata(t.Context(), topic)
	harness.Check(t, err)
	for _, p := range m.Topics[topic].Partitions {
		sum += p.LeaderEpoch
	}
	return sum
}

// heldBack returns the line of the status that names a producer which is held back, or "".
func (c *cluster) heldBack(t *testing.T) string {
	out, err := harness.Output(c.Command(t.Context(), harness.CLIBeside(serverBinary), "cluster", "status"))
	harness.Check(t, err)

	for line := range strings.Lines(out) {
		if strings.Contains(line, "remote replication holds the producer") {
			t.Log(line)
			return line
		}
	}
	return ""
}
