package node

import (
	"net"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// A node binds its ports before it registers if the kernel chooses one of them. Its metadata may
// then be of any age, and may say that ACLs are off. A client must wait for the registration.
func TestANodeAnswersNoClientBeforeItHasRegistered(t *testing.T) {
	t.Parallel()
	nodes := newTestCluster(t, 2)
	startAll(nodes)
	stopAll(nodes)
	n, addr := nodes[0], freePeers(t, 1)[0].Addr
	n.cfg.KafkaAddr = addr + ",127.0.0.1:0?name=other"
	if err := n.open(); err != nil {
		t.Fatal(err)
	}
	poll.NoError(t, bound, func() error {
		conn, err := net.Dial("tcp", addr)
		if err == nil {
			conn.Close()
		}
		return err
	})
	c := dialRaw(t, addr)
	req := kmsg.NewPtrMetadataRequest()
	req.Version = 12
	c.send(req)
	if err := c.conn.SetReadDeadline(time.Now().Add(300 * time.Millisecond)); err != nil {
		t.Fatal(err)
	}
	if read, _ := c.conn.Read(make([]byte, 1)); read > 0 {
		t.Fatal("the node answers without a majority, from the metadata on its disk")
	}
	if err := c.conn.SetReadDeadline(time.Now().Add(bound)); err != nil {
		t.Fatal(err)
	}
	nodes[1].start()
	c.receive(1, req.ResponseKind())
}
