package controller

import (
	"fmt"
	"slices"
	"uuid"

	"github.com/chronik-go/chronik/internal/base/uuids"
	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// decision holds the results decided so far for a request. The request's items are decided in
// order, in one round, or in several if there are many. It is used by one goroutine at a time.
type decision struct {
	id  uuid.UUID
	ask *controllerpb.Ask
	// again says that an earlier attempt of the request may have been carried out.
	again bool
	// term is the latest Raft term in which the sender of this attempt knew a leader, or 0 if the request names no
	// term.
	term uint64
	// planned is the image from which the leader planned its own request, or nil for a client's request. A
	// partition that has changed since that image, for example by a client's reassignment, is skipped.
	planned *metadata.Image
	// approval is set if the request may retire a data directory.
	approval *retirementApproval
	// duplicates has the keys of the items that the request names more than once.
	duplicates map[string]bool
	// misplaced counts the replicas that were placed for the request, and then did not fit.
	misplaced int
	// workPerItem is what each item with a change adds to round.work.
	workPerItem int

	// items is the number of items in the request. next is the first item that is not decided, and committed is the
	// first one whose decision is not applied yet.
	//
	// Invariant: committed <= next <= items.
	items, next, committed int
	// answer has a result for each item below next.
	answer *controllerpb.Answer
}

// newDecision prepares a request for the queue. It rejects a request without a valid id, of an unknown kind, or with
// more than maxItems items.
func newDecision(a *controllerpb.Ask, maxItems int) (*decision, error) {
	id, err := uuids.FromBytes(a.Id)
	if err != nil || id == uuid.Nil() {
		return nil, reject(ErrInvalidRequest, "request id %x", a.Id)
	}

	d := &decision{id: id, ask: a, again: a.Again, term: a.Term, duplicates: map[string]bool{}}
	switch w := a.What.(type) {
	case *controllerpb.Ask_CreateTopics:
		d.items = len(w.CreateTopics.Topics)
		d.workPerItem = itemWork
		d.findDuplicates(func(i int) string { return w.CreateTopics.Topics[i].Name })
	case *controllerpb.Ask_DeleteTopics:
		d.items = len(w.DeleteTopics.Topics)
		d.workPerItem = itemWork
		d.findDuplicates(func(i int) string { return deleteKey(w.DeleteTopics.Topics[i]) })
	case *controllerpb.Ask_CreatePartitions:
		d.items = len(w.CreatePartitions.Topics)
		d.workPerItem = itemWork
		d.findDuplicates(func(i int) string { return w.CreatePartitions.Topics[i].Name })
	case *controllerpb.Ask_AlterConfigs:
		d.items = len(w.AlterConfigs.Changes)
		d.workPerItem = itemWork
		d.findDuplicates(func(i int) string { return changeKey(w.AlterConfigs.Changes[i]) })
	case *controllerpb.Ask_Reassign:
		d.items = len(w.Reassign.Partitions)
		d.workPerItem = itemWork
		d.findDuplicates(func(i int) string {
			p := w.Reassign.Partitions[i]
			return partitionKey(p.Topic, p.Partition)
		})
	case *controllerpb.Ask_ChangeUsers:
		d.items = len(w.ChangeUsers.Changes)
	case *controllerpb.Ask_CreateAcls:
		d.items = len(w.CreateAcls.Acls)
	case *controllerpb.Ask_DeleteAcls:
		d.items = len(w.DeleteAcls.Filters)
	case *controllerpb.Ask_ChangeQuotas:
		d.items = len(w.ChangeQuotas.Entities)
	case *controllerpb.Ask_RegisterNode, *controllerpb.Ask_RemoveNode, *controllerpb.Ask_AbandonDirectory,
		*controllerpb.Ask_SetVoters, *controllerpb.Ask_RequireVersion, *controllerpb.Ask_ProducerIds,
		*controllerpb.Ask_Replace, *controllerpb.Ask_EndChange, *controllerpb.Ask_Recover,
		*controllerpb.Ask_UseBucket, *controllerpb.Ask_ChangeLink, *controllerpb.Ask_ChangePolicy,
		*controllerpb.Ask_ChangeRevocation:
		d.items = 1
	case *controllerpb.Ask_Barrier:
		d.items = 0
	default:
		return nil, reject(ErrInvalidRequest,
			"the leader (an older version of Chronik?) does not know this kind of request")
	}
	if d.items > maxItems {
		return nil, reject(ErrPolicy, "%d items in one request, at most %d are allowed", d.items, maxItems)
	}

	d.answer = &controllerpb.Answer{Items: make([]*controllerpb.Item, d.items)}
	return d, nil
}

// repeatable reports whether the request can be carried out twice without harm. The image does not
// remember such requests.
func (d *decision) repeatable() bool {
	switch d.ask.What.(type) {
	case *controllerpb.Ask_RegisterNode, *controllerpb.Ask_SetVoters, *controllerpb.Ask_RequireVersion,
		*controllerpb.Ask_ProducerIds, *controllerpb.Ask_Replace, *controllerpb.Ask_EndChange,
		*controllerpb.Ask_Recover, *controllerpb.Ask_UseBucket, *controllerpb.Ask_ChangeLink,
		*controllerpb.Ask_Barrier:
		return true
	}
	return d.ask.ValidateOnly
}

// automatic reports whether the leader has planned the request itself, rather than received it from a client.
func (d *decision) automatic() bool { return d.planned != nil }

// findDuplicates fills d.duplicates. key returns the key of an item.
func (d *decision) findDuplicates(key func(i int) string) {
	seen := make(map[string]bool, d.items)
	for i := range d.items {
		k := key(i)
		if seen[k] {
			d.duplicates[k] = true
		}
		seen[k] = true
	}
}

// rollback drops the items decided since the last commit.
func (d *decision) rollback() {
	clear(d.answer.Items[d.committed:d.next])
	d.next = d.committed
}

// rejectDecided rejects the items that were accepted since the last commit, except those that an
// earlier attempt has carried out.
func (d *decision) rejectDecided(marks itemMarks, e *Error) {
	for i := d.committed; i < d.next; i++ {
		if item := d.answer.Items[i]; item.Error == nil && !marks.alreadyDone(i) {
			item.Error = e.proto()
			item.Acls = nil
		}
	}
}

// commit marks the decided items as applied. The image of index contains them.
func (d *decision) commit(index uint64) {
	d.committed = d.next
	d.answer.Index = index
}

// finished reports whether all items are decided and applied.
func (d *decision) finished() bool { return d.committed == d.items }

// recordSingle records the result of a request that has exactly one item, and passes its command through. Both
// arguments are nil if the request succeeds without a change.
func (d *decision) recordSingle(cmd *controllerpb.Command, rejection *Error) *controllerpb.Command {
	d.next = 1
	d.answer.Items[0] = &controllerpb.Item{Error: rejection.proto()}
	return cmd
}

// itemMarks says which items of a request are carried out. A command stores that in the image, so that a retry of the
// request skips them.
type itemMarks struct {
	earlier metadata.RequestMark // the items that the image records as carried out
	done    []byte               // a bit for each item that the command of this round carries out
}

func newItemMarks(b *metadata.Builder, d *decision) itemMarks {
	earlier, _ := b.Request(d.id)
	return itemMarks{earlier: earlier, done: make([]byte, (d.items+7)/8)}
}

// alreadyDone reports whether an earlier attempt of the request has carried out item i.
func (m itemMarks) alreadyDone(i int) bool { return m.earlier.Has(i) }

// markDone records that the command of this round carries out item i.
func (m itemMarks) markDone(i int) { m.done[i/8] |= 1 << (i % 8) }

// anyMarked reports whether markDone was called.
func (m itemMarks) anyMarked() bool {
	return slices.ContainsFunc(m.done, func(bits byte) bool { return bits != 0 })
}

// deleteKey identifies an item of a request to delete topics. The slash keeps a name apart from an id.
func deleteKey(k *controllerpb.AskDeleteTopics_Key) string {
	if len(k.Id) > 0 {
		return fmt.Sprintf("%x", k.Id)
	}
	return "/" + k.Name
}

// changeKey identifies an item of a request to alter configs.
func changeKey(c *controllerpb.AskAlterConfigs_Change) string {
	return fmt.Sprintf("%d/%s", c.Type, c.Resource)
}
