package partition

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"
)

// transactionSize is the size of an encoded producer, in bytes.
const transactionSize = 8 + 1 + 8 + 8 + 8 + 4

// appendTransactions encodes the state of the transactions of the active producers (state, version
// 5).
func (t *producerTable) appendTransactions(b []byte) []byte {
	be := binary.BigEndian
	b = be.AppendUint64(b, uint64(t.lastAbort))
	at, count := len(b), uint32(0)
	b = be.AppendUint32(b, 0)
	for n := t.root.next; n != &t.root; n = n.next {
		x := &n.txn
		if !x.known() {
			continue
		}
		open := byte(0)
		if x.open {
			open = 1
		}
		b = append(be.AppendUint64(b, uint64(n.id)), open)
		b = be.AppendUint64(b, uint64(x.first))
		b = be.AppendUint64(b, uint64(x.ended))
		b = be.AppendUint64(b, uint64(x.endedAt))
		b = be.AppendUint32(b, uint32(x.coordinator))
		count++
	}
	be.PutUint32(b[at:], count)
	return b
}

// decodeTransactions reads the output of appendTransactions. The active producers must be there
// already.
func (t *producerTable) decodeTransactions(b []byte) (rest []byte, err error) {
	be := binary.BigEndian
	if len(b) < 12 {
		return nil, fmt.Errorf("%w: cut short", errState)
	}
	t.used, t.lastAbort = true, int64(be.Uint64(b))
	count := int(be.Uint32(b[8:]))
	b = b[12:]
	if t.lastAbort < 0 || count > len(b)/transactionSize {
		return nil, fmt.Errorf("%w: %d producers with transactions, last abort below %d", errState, count, t.lastAbort)
	}
	for range count {
		n := t.byID[int64(be.Uint64(b))]
		x := transactions{
			open: b[8] == 1, first: int64(be.Uint64(b[9:])), ended: int64(be.Uint64(b[17:])), endedAt: int64(be.Uint64(b[25:])),
			coordinator: int32(be.Uint32(b[33:])),
		}
		if n == nil || n.txn.known() || !x.known() || b[8] > 1 || x.first < 0 || x.ended < 0 || x.endedAt < 0 {
			return nil, fmt.Errorf("%w: transactions of producer %d", errState, int64(be.Uint64(b)))
		}
		if n.txn = x; x.open {
			t.open = append(t.open, openTransaction{n.id, x.first})
		}
		b = b[transactionSize:]
	}
	slices.SortFunc(t.open, func(a, b openTransaction) int { return cmp.Compare(a.first, b.first) })
	return b, nil
}
