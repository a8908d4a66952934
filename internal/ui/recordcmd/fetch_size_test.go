package recordcmd

import (
	"testing"

	"github.com/twmb/franz-go/pkg/kgo"
)

func TestFetchesGrowUntilTheirRecordsFillTheMemoryGoal(t *testing.T) {
	s := newFetchSizer()
	for range 100 {
		s.observe(kgo.FetchBatchMetrics{CompressedBytes: 1 << 20, UncompressedBytes: 2 << 20})
	}
	if got := s.limit(); got != fetchMemoryGoal/2 {
		t.Errorf("the limit is %d after batches of half their size", got)
	}

	s.observe(kgo.FetchBatchMetrics{CompressedBytes: 1 << 10, UncompressedBytes: 1 << 20})
	if got := s.limit(); got != fetchMemoryGoal>>10 {
		t.Errorf("the limit is %d after a highly compressed batch", got)
	}
}

func TestProbesGrowWithoutFetches(t *testing.T) {
	s := newFetchSizer()
	s.observeProbe(0, nil)
	s.observeProbe(minFetchBytes, []*kgo.Record{{Value: make([]byte, minFetchBytes)}})
	if got := s.limit(); got != 2*minFetchBytes {
		t.Errorf("the limit is %d", got)
	}
}
