package cli

import (
	"encoding/binary"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/config"
)

// dropFetches passes a client's requests to a broker, except for fetches, until the client leaves.
func dropFetches(client net.Conn, broker string) {
	defer client.Close()
	out, err := net.Dial("tcp", broker)
	if err != nil {
		return
	}
	defer out.Close()
	go io.Copy(client, out)
	for {
		var head [6]byte // size and API key
		if _, err := io.ReadFull(client, head[:]); err != nil {
			return
		}
		var to io.Writer = out
		if kmsg.Key(binary.BigEndian.Uint16(head[4:])) == kmsg.Fetch {
			to = io.Discard
		}
		to.Write(head[:])
		io.CopyN(to, client, int64(binary.BigEndian.Uint32(head[:]))-2)
	}
}

// If only the client's line to a leader fails, the metadata shows no problem.
func TestConsumeGivesUpIfFetchesGetNoAnswer(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	broker := fmt.Sprintf("127.0.0.1:%d", freePorts(t, 1))
	single(t, func(c *config.Node) { c.KafkaAddr, c.AdvertisedKafkaAddr = broker, l.Addr().String() })
	go func() {
		for in, err := l.Accept(); err == nil; in, err = l.Accept() {
			go dropFetches(in, broker)
		}
	}()
	must(t, "", "topic", "create", "t", "-p", "1")
	must(t, "a\n", "produce", "t")
	eventually(t, func() error { // a slow machine may run out of time before the first fetch
		var errs strings.Builder
		ended := make(chan int, 1)
		go func() {
			ended <- execute([]string{"consume", "t", "--until-end", "--timeout", "1s"}, strings.NewReader(""), io.Discard, &errs)
		}()
		select {
		case code := <-ended:
			if code != 1 || !strings.Contains(errs.String(), "t-0 at offset 0") {
				return fmt.Errorf("code %d, %q", code, &errs)
			}
		case <-time.After(bound):
			t.Fatal("consume does not end")
		}
		return nil
	})
}
