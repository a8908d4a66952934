package gateway

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestALongPollWaitsOutALateElection(t *testing.T) {
	for election, want := range map[time.Duration]int{2 * time.Second: 200, 2 * retryTimeout: 503} {
		synctest.Test(t, func(t *testing.T) {
			x := &exchange{ctx: t.Context(), conn: new(Conn)}
			dies := time.Now().Add(20 * time.Second)
			err := x.retrying(func() error {
				time.Sleep(time.Until(dies))
				if time.Since(dies) < election {
					return Refuse(503, "no leader")
				}
				return nil
			})
			if statusOf(err) != want {
				t.Errorf("after an election of %v: %v", election, err)
			}
		})
	}
}
