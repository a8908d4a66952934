package record

import (
	"errors"
	"slices"
	"testing"
)

// fetched describes a batch of one record in a test's response.
type fetched struct {
	producer      int64
	transactional bool
	control       bool
}

func inTransaction(producer int64) fetched { return fetched{producer: producer, transactional: true} }

func markerOf(producer int64) fetched {
	return fetched{producer: producer, transactional: true, control: true}
}

func abortedAt(producer, first int64) AbortedTransaction {
	return AbortedTransaction{ProducerID: producer, FirstOffset: first}
}

// responseOf builds batches with consecutive offsets from 10 on.
func responseOf(t *testing.T, batches ...fetched) (response []byte) {
	t.Helper()
	for i, f := range batches {
		b := NewBuilder()
		b.BaseOffset = int64(10 + i)
		b.ProducerID = f.producer
		b.Transactional = f.transactional
		b.Control = f.control

		batch, err := b.Add(0, nil, []byte("value")).Build()
		if err != nil {
			t.Fatal(err)
		}
		response = append(response, batch...)
	}
	return response
}

func outcomesOf(response []byte, aborted []AbortedTransaction, readHeader func([]byte) (Header, error)) (all []Outcome, _ error) {
	for batch, err := range WithOutcomes(response, aborted, readHeader) {
		if err != nil {
			return all, err
		}
		all = append(all, batch.Outcome)
	}
	return all, nil
}

func TestOnlyBatchesOfAbortedTransactionsAreAborted(t *testing.T) {
	for _, c := range []struct {
		name    string
		batches []fetched
		aborted []AbortedTransaction
		want    []Outcome
	}{
		{
			name:    "a committed transaction",
			batches: []fetched{{producer: NoProducerID}, inTransaction(1), markerOf(1)},
			want:    []Outcome{Committed, Committed, Control},
		},
		{
			name:    "an abort between two commits of one producer",
			batches: []fetched{inTransaction(1), markerOf(1), inTransaction(1), markerOf(1), inTransaction(1)},
			aborted: []AbortedTransaction{abortedAt(1, 12)},
			want:    []Outcome{Committed, Control, Aborted, Control, Committed},
		},
		{
			name:    "another producer commits during an aborted transaction",
			batches: []fetched{inTransaction(1), inTransaction(2), markerOf(2), inTransaction(1)},
			aborted: []AbortedTransaction{abortedAt(1, 10)},
			want:    []Outcome{Aborted, Committed, Control, Aborted},
		},
		{
			name:    "the transaction begins before the response",
			batches: []fetched{inTransaction(1), markerOf(1), inTransaction(1)},
			aborted: []AbortedTransaction{abortedAt(1, 3)},
			want:    []Outcome{Aborted, Control, Committed},
		},
		{
			name:    "the list is not sorted",
			batches: []fetched{inTransaction(1), markerOf(1), inTransaction(1)},
			aborted: []AbortedTransaction{abortedAt(1, 12), abortedAt(1, 10)},
			want:    []Outcome{Aborted, Control, Aborted},
		},
		{
			name:    "the producer writes outside of its transaction",
			batches: []fetched{inTransaction(1), {producer: 1}, inTransaction(1)},
			aborted: []AbortedTransaction{abortedAt(1, 10)},
			want:    []Outcome{Aborted, Committed, Aborted},
		},
	} {
		got, err := outcomesOf(responseOf(t, c.batches...), c.aborted, Check)
		if err != nil || !slices.Equal(got, c.want) {
			t.Errorf("%s: got %v, %v, want %v", c.name, got, err, c.want)
		}
	}
}

func TestAResponseMayEndWithinABatch(t *testing.T) {
	response := responseOf(t, inTransaction(1), inTransaction(1))
	for _, readHeader := range []func([]byte) (Header, error){Check, ParseHeader} {
		for end := len(response) / 2; end < len(response); end++ {
			if got, err := outcomesOf(response[:end], nil, readHeader); err != nil || len(got) != 1 {
				t.Errorf("%d bytes: got %v, %v", end, got, err)
			}
		}
	}
}

func TestACorruptBatchEndsTheOutcomes(t *testing.T) {
	response := responseOf(t, inTransaction(1), inTransaction(1))
	response[len(response)-1]++
	if got, err := outcomesOf(response, nil, Check); !errors.Is(err, ErrCorrupt) || len(got) != 1 {
		t.Errorf("a wrong CRC: got %v, %v", got, err)
	}

	if got, err := outcomesOf(make([]byte, 100), nil, ParseHeader); !errors.Is(err, ErrCorrupt) || len(got) != 0 {
		t.Errorf("a length of 0: got %v, %v", got, err)
	}
}
