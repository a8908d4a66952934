package txn

import (
	"github.com/chronik-go/chronik/internal/raft/multiraft"
	"github.com/chronik-go/chronik/internal/storage/record"
)

// randomLog is the coordinator's log. Its writes can wait, fail, or be committed although they
// fail.
type randomLog struct {
	batches [][]byte
	end     int64
	term    uint64
	leader  int
	hold    bool
	held    []func(error)
	fail    error
	written bool
}

type randomReplica struct {
	*replica // for the methods that the transaction coordinator does not use
	l        *randomLog
	node     int
}

func (r *randomReplica) Leading() uint64 {
	if r.l.leader != r.node {
		return 0
	}
	return r.l.term
}

func (l *randomLog) commit(batch []byte) int64 {
	base := l.end
	record.SetOffset(batch, base, int32(l.term))
	h, _ := record.ParseHeader(batch)
	l.batches, l.end = append(l.batches, batch), h.LastOffset()+1
	return base
}

func (r *randomReplica) Append(term uint64, batch []byte, done func(int64, error)) {
	l := r.l
	finish := func(err error) {
		if err == nil && (l.leader != r.node || l.term != term) {
			err = &multiraft.NotLeaderError{LeaderNode: -1}
		}
		if err != nil {
			done(-1, err)
			return
		}
		done(l.commit(batch), nil)
	}
	switch {
	case l.fail != nil:
		if l.written && len(l.held) == 0 && r.Leading() == term {
			l.commit(batch)
		}
		done(-1, l.fail)
	case l.hold:
		l.held = append(l.held, finish)
	default:
		finish(nil)
	}
}

func (r *randomReplica) Barrier(done func(error)) { done(nil) }

func (r *randomReplica) Read(offset int64, maxBytes int, _ []byte) ([]byte, error) {
	return readBatches(r.l.batches, offset, maxBytes), nil
}

func (r *randomReplica) Bounds() (int64, int64) {
	if len(r.l.batches) == 0 {
		return r.l.end, r.l.end
	}
	return 0, r.l.end
}

func (l *randomLog) release(err error) {
	held := l.held
	l.held, l.hold = nil, false
	for _, f := range held {
		f(err)
	}
}

func (r *randomReplica) OpenTransactions() []int64 { return nil }

func (r *randomReplica) PauseCompaction() (resume func()) { return func() {} }
