package sharefetch

import (
	"github.com/twmb/franz-go/pkg/kmsg"

	"github.com/chronik-go/chronik/internal/cluster/adminapi"
)

// batchSizeTag keeps a forwarded ShareFetch within the memory of the client's node. That node can't drop records as it
// does for a Fetch, because they are locked. In the request the tag is empty, and says that MaxBytes applies to the first
// batch too. In the response it has the size of a first batch that was left out, for which the client's node then finds
// memory.
const batchSizeTag = 0x63686f

// reserve implements partition.ShareMember.Reserve.
func (t *shareTake) reserve(bytes int) bool {
	reserved := !t.exceedsPeerLimit(bytes) && t.memory.Reserve(bytes)
	if !reserved && t.lacksMemory == 0 {
		t.lacksMemory = bytes
	}
	return reserved
}

// exceedsPeerLimit reports whether the node that has forwarded the request has no memory for a batch.
func (t *shareTake) exceedsPeerLimit(bytes int) bool {
	return t.rc.FromPeer && bytes > int(t.fetch.MaxBytes) && adminapi.Has(&t.fetch.UnknownTags, batchSizeTag)
}

// putNeeded tells the forwarding node the size of a batch for which it has no memory.
func (t *shareTake) putNeeded(tags *kmsg.Tags) {
	if t.bytes == 0 && t.exceedsPeerLimit(t.lacksMemory) {
		adminapi.Put(tags, batchSizeTag, t.lacksMemory)
	}
}

// takeNeeded reads what another node has reported with putNeeded.
func (t *shareTake) takeNeeded(tags *kmsg.Tags) {
	if bytes, err := adminapi.Get[int](tags, batchSizeTag); err == nil {
		t.lacksMemory = bytes
	}
}
