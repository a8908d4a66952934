package tokengroups

import (
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/twmb/franz-go/pkg/kerr"

	"github.com/chronik-go/chronik/internal/testutil/long"
	"github.com/chronik-go/chronik/internal/testutil/poll"
)

// Readers wait for a record that is written after their token has expired.
func TestPermissionsEndWithTheToken(t *testing.T) {
	long.Test(t)
	c := start(t, 1)
	n := c.nodes[0]
	renewed := attempt{c, t, n, c.token("ann", "payments")}
	take := n.HTTPAddr() + "/groups/g/take?topic=pay&wait=30s"
	renewed.configure("g", "share.auto.offset.reset", "earliest")
	renewed.http("POST", take, "", "first-payment")

	expires := time.Now().Add(4 * time.Second).Truncate(time.Second)
	token := c.tokenUntil(expires, "ann", "payments")
	waiting, idle, left, stayed := dial(t, n.KafkaAddr(), token), dial(t, n.KafkaAddr(), token), dial(t, n.KafkaAddr(), token), dial(t, n.KafkaAddr(), token)
	_, err := left.fetch(0) // The connection now remembers its permission.
	check(t, err)
	var readers sync.WaitGroup
	readers.Go(func() {
		if batch, err := waiting.fetch(1); batch != "" || !kerr.IsRetriable(err) {
			t.Errorf("a waiting fetch: %q, %v", batch, err)
		}
	})
	for _, r := range []struct{ method, target, accept, want string }{
		{"GET", n.HTTPAddr() + "/topics/pay/records?wait=30s", "application/json", "status 401"},
		{"GET", n.HTTPAddr() + "/topics/pay/records", "text/event-stream", "event: failure"},
		{"POST", take, "application/json", "status 401"},
		{"GET", n.AdminAddr() + "/topic/follow?name=pay", "application/json", "status 200"},
	} {
		readers.Go(func() {
			status, text, err := c.send(r.method, r.target, r.accept, token, "")
			got := fmt.Sprintf("status %d: %s", status, text)
			if err != nil || time.Now().Before(expires) || strings.Contains(got, "late-payment") || !strings.Contains(got, r.want) {
				t.Errorf("%s as %s: %s, %v", r.target, r.accept, got, err)
			}
		})
	}
	poll.Until(t, bound, "the token has expired", func() bool {
		status, _, _ := c.send("GET", n.HTTPAddr()+"/topics", "*/*", token, "")
		return status == 401
	})
	c.write(t, "late-payment")
	readers.Wait()

	if batch, err := idle.fetch(1); err == nil || kerr.IsRetriable(err) {
		t.Errorf("the connection stays open: %q, %v", batch, err)
	}
	check(t, left.logIn(c.token("ann", "sales")))
	if _, err := left.fetch(1); !errors.Is(err, kerr.TopicAuthorizationFailed) {
		t.Errorf("after leaving the group: %v", err)
	}
	check(t, stayed.logIn(renewed.bearer))
	if batch, err := stayed.fetch(1); !strings.Contains(batch, "late-payment") {
		t.Errorf("with the next token: %q, %v", batch, err)
	}
	if !renewed.http("POST", take, "", "late-payment") ||
		!renewed.http("GET", n.AdminAddr()+"/record/value?name=pay&partition=0&offset=1", "", "late-payment") {
		t.Error("the next token is denied")
	}
}
