package reads

import (
	"encoding/binary"
	"errors"
	"slices"
	"testing"

	"github.com/chronik-go/chronik/internal/raft/multiraft/proposals"
)

func TestWhenAReadIsAnswered(t *testing.T) {
	errStopped := errors.New("stopped")
	otherRound := binary.BigEndian.AppendUint64(nil, 99)

	for name, c := range map[string]struct {
		then func(q *Queue, ctx []byte)
		want []error
	}{
		"its index is applied":   {func(q *Queue, ctx []byte) { q.Resolve(ctx, 50, 50) }, []error{nil}},
		"its index is not":       {func(q *Queue, ctx []byte) { q.Resolve(ctx, 50, 49) }, nil},
		"another round's answer": {func(q *Queue, _ []byte) { q.Resolve(otherRound, 50, 50) }, nil},
		"the quorum is slow":     {func(q *Queue, _ []byte) { q.Expire(20, 20) }, nil},
		"the quorum is silent":   {func(q *Queue, _ []byte) { q.Expire(21, 20) }, []error{proposals.ErrNotLeader}},
		"the replica stops":      {func(q *Queue, _ []byte) { q.Fail(errStopped) }, []error{errStopped}},
		"its index is applied later": {func(q *Queue, ctx []byte) {
			q.Resolve(ctx, 50, 49)
			q.Applied(50)
		}, []error{nil}},
	} {
		var q Queue
		var got []error
		q.Add(func(err error) { got = append(got, err) })
		ctx, _ := q.Begin()

		c.then(&q, ctx)
		c.then(&q, ctx)

		if !slices.EqualFunc(got, c.want, errors.Is) || q.Busy() != (len(got) == 0) {
			t.Errorf("%s: told %v, want %v; busy is %v", name, got, c.want, q.Busy())
		}
	}
}

func TestReadsDuringARoundShareTheNextOne(t *testing.T) {
	var q Queue
	answered := 0
	count := func(error) { answered++ }
	q.Add(count)
	first, _ := q.Begin()
	q.Add(count)
	q.Add(count)
	if _, begun := q.Begin(); begun {
		t.Fatal("two rounds are under way")
	}

	q.Resolve(first, 50, 50)
	second, _ := q.Begin()
	q.Resolve(first, 50, 50)
	afterFirst := answered
	q.Resolve(second, 50, 50)

	if afterFirst != 1 || answered != 3 {
		t.Errorf("%d reads were answered by the first round, and %d by both", afterFirst, answered)
	}
}
