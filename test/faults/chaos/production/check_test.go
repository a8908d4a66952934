package production

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestTheLedgerFindsEachViolation(t *testing.T) {
	order := func(sequence int, offset int64) record {
		return record{topic: ordersTopic, value: fmt.Sprintf("java/%d/1000", sequence), offset: offset}
	}
	l := newLedger("java")
	for sequence, outcome := range []action{sent, acked, aborted, inDoubt} {
		if err := l.report("java", outcome, order(sequence, 1), time.UnixMilli(1500)); err != nil {
			t.Fatal(err)
		}
	}

	for want, stored := range map[string][]record{
		"<nil>":           {order(0, 0), order(1, 1)},
		"is lost":         {order(0, 0)},
		"duplicate":       {order(1, 1), order(3, 2), order(3, 3)},
		"never sent":      {order(1, 1), order(4, 2)},
		"was aborted":     {order(1, 1), order(2, 2)},
		"acknowledged as": {order(1, 0)},
		"out of order":    {order(1, 1), order(0, 2)},
	} {
		err := l.checkTopic(ordersTopic, stored, time.UnixMilli(2000))
		if !strings.Contains(fmt.Sprint(err), want) {
			t.Errorf("%v: got %v, want %s", stored, err, want)
		}
	}

	if checkAtomicity([]record{order(1, 0)}, nil) == nil {
		t.Error("half of a transaction has passed")
	}
	if l.servedUpTo(time.UnixMilli(2000)) == nil {
		t.Error("records that nobody has received count as served")
	}
	if got := l.longestWaits("java", time.UnixMilli(0), time.UnixMilli(2000))[acked]; got != 500*time.Millisecond {
		t.Errorf("the longest wait is %v", got)
	}
}
