package production

import (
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

	"github.com/chronik-go/chronik/internal/auth/audit"
	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/storage/objstore/buckettest"
	"github.com/chronik-go/chronik/test/support/harness"
)

const (
	shipper = "shipper" // the user that writes the topic with remote replication

	// bulkBytes is the size of its records. With two followers, a single one is worth an upload.
	bulkBytes    = 200_000
	bulkInterval = 2 * time.Second
)

// replicationBucket is an S3 server behind a proxy.
type replicationBucket struct {
	url    string
	server http.Handler
	hangs  atomic.Bool
}

func startReplicationBucket(t *testing.T) *replicationBucket {
	if os.Getenv("CHRONIK_VERSITYGW") == "" {
		t.Fatal("CHRONIK_VERSITYGW must name the S3 server") // buckettest would skip the test.
	}
	endpoint, keys := buckettest.S3(t)
	address, err := url.Parse(strings.TrimPrefix(endpoint, "endpoint="))
	harness.Check(t, err)

	proxy := httputil.NewSingleHostReverseProxy(address)
	proxy.ErrorLog = log.New(io.Discard, "", 0)
	b := &replicationBucket{server: proxy}

	front := httptest.NewServer(b)
	t.Cleanup(front.Close)
	b.url = "s3://tests/replication?endpoint=" + front.URL + "&" + keys
	return b
}

func (b *replicationBucket) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	if !b.hangs.Load() {
		b.server.ServeHTTP(w, r)
		return
	}

	// The server notices that a client has given up only once the body is read.
	_, _ = io.Copy(io.Discard, r.Body)
	pause(r.Context(), time.Minute)
	w.WriteHeader(http.StatusServiceUnavailable)
}

// startRemoteReplication starts writing a topic with remote replication. It is also tiered, so that the disks level off.
func (p *profile) startRemoteReplication() {
	p.must("topic create %s -p 3 -r 3 %s", bulkTopic, tieredConfigs)
	p.mustAs(topicOperator, "topic alter %s --set %s=true", bulkTopic, config.RemoteReplication)
	p.expectAudit(topicOperator, audit.ConfigChanged, "name="+bulkTopic, "config="+config.RemoteReplication)

	p.must("user create %s --from password", shipper)
	p.must("acl allow %s write --topic %s", shipper, bulkTopic)
	p.must("acl allow %s read --topic %s", franzGo, bulkTopic)

	p.ledger.expectWriter(shipper, bulkTopic)
	p.clients.start("the bulk producer", newGoApplication(p, shipper).produceBulk)
}

func (a *goApplication) produceBulk(ctx context.Context) error {
	client, err := a.newClient(ctx, "producer")
	if err != nil {
		return err
	}
	defer client.Close()

	for n := 0; pause(ctx, bulkInterval); n++ {
		r := padded(a.newRecord(bulkTopic, n), bulkBytes)
		if err := produceAndWait(ctx, client, r); err != nil {
			return err
		}
		a.reportRecord(acked, r)
	}
	return nil
}

// loseReplicationBucket has the bucket hang for a while. The records must go directly then, and through it again later.
func (p *profile) loseReplicationBucket() {
	began := time.Now()
	p.awaitReplicationBy("bucket")

	p.bucket.hangs.Store(true)
	p.awaitBucketReported(true)
	p.awaitReplicationBy("direct")

	throughBucket := p.replicatedBytes("bucket")
	p.hold(p.length / 60)
	if more := p.replicatedBytes("bucket") - throughBucket; more > 0 {
		p.t.Errorf("the metrics count %.0f bytes through a bucket that hangs", more)
	}

	p.bucket.hangs.Store(false)
	p.awaitBucketReported(false)
	p.awaitReplicationBy("bucket")

	p.t.Logf("remote replication has sent %.0f MB through the bucket and %.0f MB directly; the longest wait was %v",
		p.replicatedBytes("bucket")/1e6, p.replicatedBytes("direct")/1e6,
		p.ledger.longestWaits(shipper, began, time.Now())[acked].Round(time.Millisecond))
}

// replicatedBytes returns the bytes that have taken a path, which is bucket or direct.
func (p *profile) replicatedBytes(path string) float64 {
	return p.monitor.value(fmt.Sprintf("sum(chronik_remote_replication_bytes_total{path=%q})", path))
}

// awaitReplicationBy waits until a few more records have taken a path to both of their followers.
func (p *profile) awaitReplicationBy(path string) {
	const wanted = 5 * 2 * bulkBytes

	before := p.replicatedBytes(path)
	p.await(func() error {
		if more := p.replicatedBytes(path) - before; more < wanted {
			return fmt.Errorf("only %.0f bytes have taken the path %s", more, path)
		}
		return nil
	})
}

// awaitBucketReported waits until some node reports that the bucket fails, or until none does.
func (p *profile) awaitBucketReported(failing bool) {
	p.await(func() error {
		nodes := p.monitor.value("sum(chronik_remote_replication_failing)")
		if isReported := nodes > 0; isReported != failing {
			return fmt.Errorf("%v nodes report a failing bucket", nodes)
		}
		return nil
	})
}
