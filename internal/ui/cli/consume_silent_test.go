package cli

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// filterRequests passes a client's requests to a broker until the client leaves. It drops the
// requests of one API that pass refuses.
func filterRequests(client net.Conn, broker string, key kmsg.Key, pass func(request []byte) bool) {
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
		rest := make([]byte, binary.BigEndian.Uint32(head[:])-2)
		if _, err := io.ReadFull(client, rest); err != nil {
			return
		}
		if kmsg.Key(binary.BigEndian.Uint16(head[4:])) != key || pass(rest) {
			out.Write(append(head[:], rest...))
		}
	}
}

// singleBehindFilter starts a node that clients reach through filterRequests.
func singleBehindFilter(t *testing.T, key kmsg.Key, pass func(request []byte) bool) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	broker := fmt.Sprintf("127.0.0.1:%d", freePorts(t, 1))
	single(t, func(c *config.Node) { c.KafkaAddr, c.AdvertisedKafkaAddr = broker, l.Addr().String() })
	go func() {
		for in, err := l.Accept(); err == nil; in, err = l.Accept() {
			go filterRequests(in, broker, key, pass)
		}
	}()
}

// While the client waits for its fetch quota, the probes for the end use that quota. If their
// records were discarded, the copy would hardly advance.
func TestConsumePrintsTheRecordsOfItsProbesOnce(t *testing.T) {
	held, release := context.WithTimeout(t.Context(), bound)
	defer release()
	probe := binary.BigEndian.AppendUint32(make([]byte, 8), 16<<10) // no wait, no minimum, at first 16 KiB
	singleBehindFilter(t, kmsg.Fetch, func(fetch []byte) bool {
		if !bytes.Contains(fetch, probe) {
			<-held.Done()
		}
		return true
	})
	var want strings.Builder
	for i := range 3000 {
		fmt.Fprintf(&want, "%01000d\n", i)
	}
	must(t, "", "topic", "create", "t", "-p", "1")
	must(t, want.String(), "produce", "t", "-z", "none")
	out := &watchedOutput{before: release}
	var errs strings.Builder
	code := Execute([]string{"consume", "t", "--until-end", "--timeout", bound.String()}, strings.NewReader(""), out, &errs)
	if code != 0 || out.String() != want.String() {
		t.Errorf("code %d, %d of %d bytes, %s", code, out.Len(), want.Len(), &errs)
	}
	if errors.Is(held.Err(), context.DeadlineExceeded) {
		t.Error("nothing was printed while the client waited")
	}
}

// If only the client's line to a leader fails, the metadata shows no problem.
func TestConsumeGivesUpIfFetchesGetNoAnswer(t *testing.T) {
	long.TestOrRace(t)
	singleBehindFilter(t, kmsg.Fetch, func([]byte) bool { return false })
	must(t, "", "topic", "create", "t", "-p", "1")
	must(t, "a\n", "produce", "t")
	poll.NoError(t, bound, func() error { // a slow machine may run out of time before the first fetch
		var errs strings.Builder
		ended := make(chan int, 1)
		go func() {
			ended <- Execute([]string{"consume", "t", "--until-end", "--timeout", "1s"}, strings.NewReader(""), io.Discard, &errs)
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

// Kafka answers a throttled fetch without partitions. It does so for ever if the next batch is
// larger than ten seconds of the quota. The reader waits, and says why.
func TestConsumeNotesResponsesThatLackThePartition(t *testing.T) {
	throttled, release := context.WithTimeout(t.Context(), bound)
	defer release()
	singleBehindFilter(t, kmsg.Fetch, func(fetch []byte) bool {
		if throttled.Err() != nil {
			return true
		}
		req := kmsg.FetchRequest{Version: int16(binary.BigEndian.Uint16(fetch))}
		body := fetch[9+len("chronik"):] // behind version, correlation id, client id and tags
		if err := req.ReadFrom(body); err != nil {
			t.Error(err)
		}
		req.Topics = nil
		req.Rack = strings.Repeat("x", len(body)-len(req.AppendTo(nil))) // keeps the size
		copy(body, req.AppendTo(nil))
		return true
	})
	must(t, "", "topic", "create", "t", "-p", "1")
	must(t, "a\n", "produce", "t")
	var out strings.Builder
	errs := &watchedOutput{before: release}
	code := Execute([]string{"consume", "t", "--until-end"}, strings.NewReader(""), &out, errs)
	if code != 0 || out.String() != "a\n" || !strings.Contains(errs.String(), "consumer_byte_rate") {
		t.Errorf("code %d, %q, %q", code, &out, errs.String())
	}
}

func TestConsumeSaysThatItWaitsForLeaders(t *testing.T) {
	long.Test(t)
	singleBehindFilter(t, kmsg.ListOffsets, func([]byte) bool { return false })
	must(t, "", "topic", "create", "t", "-p", "1")
	if !saysWhileRunning(t.Context(), "consume t --timeout "+bound.String(), "waiting for the partition leaders of t") {
		t.Error("consume does not name the leaders")
	}
}
