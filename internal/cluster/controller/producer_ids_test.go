package controller

import "testing"

func TestACopyOfAClusterHandsOutOtherProducerIDs(t *testing.T) {
	const used, block = 5000, 1000
	allocate := func() int64 {
		img := testImage(1)
		img.NextProducerID = used
		c := newFakeCluster(t, img, 1).ctl(1)
		first, err := c.AllocateProducerIDs(testContext(t), block)
		if next := c.machine.Image().NextProducerID; err != nil || first < used || next != first+block {
			t.Fatalf("the ids begin at %d, and the next is %d (%v)", first, next, err)
		}
		return first
	}

	if original, restored := allocate(), allocate(); max(original, restored)-min(original, restored) < block {
		t.Errorf("the original's ids begin at %d, and the copy's at %d", original, restored)
	}
}
