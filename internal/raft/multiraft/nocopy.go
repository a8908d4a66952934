package multiraft

import (
	"go.etcd.io/raft/v3/raftpb"
	"google.golang.org/protobuf/runtime/protoiface"
)

// Raft calls proto.Clone on each proposed entry before it sets term and index, and so would copy all records that a leader
// gets. A partition would also no longer recognize the bytes that it has prepared, and verify them again when it applies
// them. Raft has no option for this. So this file changes how protobuf merges entries: the clone of a marked entry
// shares its data. All other entries in the program are merged as usual (rule 20).

// sharesData marks an entry as its Index, which raft assigns only to the clone.
var sharesData = new(uint64)

func init() {
	methods := new(raftpb.Entry).ProtoReflect().ProtoMethods()
	merge := methods.Merge

	methods.Merge = func(in protoiface.MergeInput) protoiface.MergeOutput {
		source, isEntry := in.Source.Interface().(*raftpb.Entry)
		if !isEntry || source == nil || source.Index != sharesData {
			return merge(in)
		}

		clone := in.Destination.Interface().(*raftpb.Entry)
		clone.Type = source.Type
		clone.Data = source.Data
		return protoiface.MergeOutput{Flags: protoiface.MergeComplete}
	}
}

// sharedProposal returns the message that proposes an entry without a copy of its data, which nobody may change
// afterwards.
func sharedProposal(from uint64, kind raftpb.EntryType, data []byte) *raftpb.Message {
	entry := &raftpb.Entry{Type: &kind, Index: sharesData, Data: data}
	return &raftpb.Message{Type: raftpb.MsgProp.Enum(), From: new(from), Entries: []*raftpb.Entry{entry}}
}
