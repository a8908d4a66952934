package main

import (
	"context"
	"errors"
	"log"

	"github.com/IBM/sarama"

	"github.com/chronik-go/chronik/test/kafka/clients/go/matrix"
)

// exchange is a transactional producer and a member of a group.
type exchange struct {
	*producer
	matrix.Member
	d            *driver
	group, topic string
	next         int64 // the offset to commit for partition 0, or 0
}

func (d *driver) NewExchange(transactionalID, group, topic string) (matrix.Exchange, error) {
	c := d.careful()
	c.Producer.Idempotent = true
	c.Producer.Transaction.ID = transactionalID
	c.Producer.Transaction.Retry.Max = 300 // a tenth of a second each
	p, err := d.producer(c)
	if err != nil {
		return nil, err
	}
	x := &exchange{producer: p, d: d, group: group, topic: topic}
	return x, x.join()
}

func (x *exchange) join() (err error) {
	x.next = 0
	x.Member, err = x.d.join(x.group, x.topic, sarama.ReadCommitted)
	return err
}

func (x *exchange) Begin() error { return x.BeginTxn() }

func (x *exchange) Next(ctx context.Context) (matrix.Record, error) {
	r, err := x.Member.Next(ctx)
	if err == nil {
		x.next = r.Offset + 1
	}
	return r, err
}

func (x *exchange) End(_ context.Context, commit bool) (bool, error) {
	if commit {
		err := x.commit()
		if err == nil {
			return true, nil
		}
		log.Print(err)
		if errors.Is(err, sarama.ErrProducerFenced) || errors.Is(err, sarama.ErrInvalidProducerEpoch) {
			return false, matrix.ErrFenced
		}
		if x.TxnStatus()&sarama.ProducerTxnFlagAbortableError == 0 {
			return false, err
		}
	}
	if err := x.AbortTxn(); err != nil {
		return false, err
	}
	if err := x.Leave(); err != nil { // the next member begins where the group is
		return false, err
	}
	return false, x.join()
}

func (x *exchange) commit() error {
	if x.next > 0 {
		at := []*sarama.PartitionOffsetMetadata{{Partition: 0, Offset: x.next}}
		if err := x.AddOffsetsToTxn(map[string][]*sarama.PartitionOffsetMetadata{x.topic: at}, x.group); err != nil {
			return err
		}
	}
	return x.CommitTxn()
}

func (x *exchange) Close() error { return errors.Join(x.Leave(), x.producer.Close()) }
