package gossip

import (
	"encoding/binary"
	"errors"
)

// Report is a node's description of itself to the controller, which uses it to balance replicas.
type Report struct {
	// DiskSize and DiskFree are in bytes; a size of 0 means that they are not known.
	DiskSize, DiskFree uint64
	Replicas           []ReplicaReport
	// Unhealthy has the ids of the node's replicas that are corrupt, fenced, or failed to open.
	Unhealthy []uint64
	// Hangs says that the node's write-ahead log has been stalled for a long time.
	Hangs bool
	// ReplicaCapacity is how many replicas the node has memory for in normal operation, and MostReplicas how many it can
	// open at all. Both are 0 if they are not known.
	ReplicaCapacity, MostReplicas uint64
}

// ReplicaReport is a replica of a partition on that node.
type ReplicaReport struct {
	RaftGroup uint64
	// Bytes is its size on disk, and Written how many bytes were written to it since the node has
	// it open.
	Bytes, Written uint64
}

const reportVersion = 4

// Encode returns the version, the disk's size and free space, the number of replicas, and the three numbers of
// each. Then follow the number of unhealthy replicas and their ids, a 1 if the log hangs or else a 0,
// ReplicaCapacity and MostReplicas. All but the version are uvarints.
func (r *Report) Encode() []byte {
	b := make([]byte, 0, 32+12*len(r.Replicas))
	b = append(b, reportVersion)
	b = binary.AppendUvarint(b, r.DiskSize)
	b = binary.AppendUvarint(b, r.DiskFree)
	b = binary.AppendUvarint(b, uint64(len(r.Replicas)))
	for _, x := range r.Replicas {
		b = binary.AppendUvarint(b, x.RaftGroup)
		b = binary.AppendUvarint(b, x.Bytes)
		b = binary.AppendUvarint(b, x.Written)
	}
	b = binary.AppendUvarint(b, uint64(len(r.Unhealthy)))
	for _, id := range r.Unhealthy {
		b = binary.AppendUvarint(b, id)
	}
	if r.Hangs {
		b = append(b, 1)
	} else {
		b = append(b, 0)
	}
	b = binary.AppendUvarint(b, r.ReplicaCapacity)
	return binary.AppendUvarint(b, r.MostReplicas)
}

var errReport = errors.New("a node's report does not decode")

// DecodeReport decodes the output of Encode. A later version may have more at the end.
func DecodeReport(b []byte) (*Report, error) {
	if len(b) == 0 || b[0] < reportVersion {
		return nil, errReport
	}
	b = b[1:]
	bad := false
	next := func() uint64 {
		x, n := binary.Uvarint(b)
		if n <= 0 {
			bad, b = true, nil
			return 0
		}
		b = b[n:]
		return x
	}
	r := &Report{DiskSize: next(), DiskFree: next()}
	n := next()
	if bad || n > uint64(len(b)/3) { // a replica takes three bytes or more
		return nil, errReport
	}
	r.Replicas = make([]ReplicaReport, n)
	for i := range r.Replicas {
		r.Replicas[i] = ReplicaReport{RaftGroup: next(), Bytes: next(), Written: next()}
	}
	for left := next(); left > 0 && !bad; left-- {
		r.Unhealthy = append(r.Unhealthy, next())
	}
	r.Hangs = next() != 0
	r.ReplicaCapacity = next()
	r.MostReplicas = next()
	if bad {
		return nil, errReport
	}
	return r, nil
}
