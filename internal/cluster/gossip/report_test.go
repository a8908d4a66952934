package gossip

import (
	"bytes"
	"reflect"
	"testing"
)

func TestReportDecodesOrIsRefused(t *testing.T) {
	want := &Report{DiskSize: 1 << 40, DiskFree: 1 << 39, Replicas: []ReplicaReport{{3, 1 << 30, 5}, {1 << 50, 0, 1 << 60}},
		Unhealthy: []uint64{7, 1 << 40}, Hangs: true, ReplicaCapacity: 6500, MostReplicas: 20_000}
	b := want.Encode()
	if got, err := DecodeReport(append(b, 1, 2, 3)); err != nil || !reflect.DeepEqual(got, want) {
		t.Fatalf("%+v became %+v, %v", want, got, err)
	}
	for n := range b {
		if _, err := DecodeReport(b[:n]); err == nil {
			t.Errorf("%d of %d bytes decode", n, len(b))
		}
	}
	if _, err := DecodeReport([]byte{reportVersion, 1, 1, 0xff, 0xff, 0xff, 0xff, 0x0f}); err == nil {
		t.Error("a report of thousands of millions of replicas decodes")
	}
}

// Nodes of release 0.8.0 send and read these bytes.
func TestAReportKeepsItsEncoding(t *testing.T) {
	r := &Report{DiskSize: 9, DiskFree: 8, Replicas: []ReplicaReport{{3, 4, 5}}, Unhealthy: []uint64{7},
		Hangs: true, ReplicaCapacity: 10, MostReplicas: 11}
	want := []byte{4, 9, 8, 1, 3, 4, 5, 1, 7, 1, 10, 11}
	if got := r.Encode(); !bytes.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
