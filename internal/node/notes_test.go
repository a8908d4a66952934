package node

import (
	"testing"
	"time"

	"github.com/chronik-go/chronik/internal/base/waits"
)

func TestWaitNoteNamesTheLimitAndItsHolder(t *testing.T) {
	bulk := waits.Client{User: "etl", ID: "bulk\n", Address: "10.0.0.7"}
	for _, c := range []struct {
		episode waits.Episode
		want    string
	}{
		{
			waits.Episode{Counts: waits.Counts{Waits: 1}, Longest: 1234 * time.Millisecond},
			"1 request recently waited for up to 1.2s for lack of request memory (limit request_memory)",
		},
		{
			waits.Episode{Counts: waits.Counts{Rejections: 2}, Largest: waits.Share{Client: waits.Client{Address: "::1"}, Holders: 1}},
			"2 requests recently had to be retried for lack of request memory (limit request_memory); the only holder was a client at ::1",
		},
		{
			waits.Episode{Counts: waits.Counts{Waits: 3}, Longest: time.Minute, Largest: waits.Share{Client: bulk, Percent: 80, Holders: 4}},
			`3 requests recently waited for up to 1m0s for lack of request memory (limit request_memory); ` +
				`the largest of 4 holders was client "bulk\n" of user "etl" at 10.0.0.7, with 80%`,
		},
	} {
		if got := waitNote(waits.RequestMemory, c.episode).Text; got != c.want {
			t.Errorf("got  %s\nwant %s", got, c.want)
		}
	}
}
