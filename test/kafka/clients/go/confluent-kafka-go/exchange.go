package main

import (
	"context"
	"errors"
	"log"

	"github.com/confluentinc/confluent-kafka-go/v2/kafka"

	"github.com/chronik-go/chronik/test/kafka/clients/go/matrix"
)

// exchange is a transactional producer and a member of a group.
type exchange struct {
	*producer
	matrix.Member
	d     *driver
	group string
	topic string
	next  int64 // the offset to commit for partition 0, or 0
}

func (d *driver) NewExchange(transactionalID, group, topic string) (matrix.Exchange, error) {
	p, err := newProducer(d.config(kafka.ConfigMap{"transactional.id": transactionalID, "linger.ms": 5}))
	if err != nil {
		return nil, err
	}
	if err := again(func() error { return p.InitTransactions(context.Background()) }); err != nil {
		return nil, errors.Join(err, p.Close())
	}
	x := &exchange{producer: p, d: d, group: group, topic: topic}
	return x, x.join()
}

// again repeats a call while its error says that this is the way to go on.
func again(call func() error) error {
	for {
		err := call()
		var k kafka.Error
		if !errors.As(err, &k) || !k.IsRetriable() {
			return err
		}
		log.Print(err)
	}
}

func (x *exchange) join() (err error) {
	x.next = 0
	x.Member, err = x.d.Join(x.group, x.topic)
	return err
}

func (x *exchange) Begin() error { return x.BeginTransaction() }

func (x *exchange) Next(ctx context.Context) (matrix.Record, error) {
	r, err := x.Member.Next(ctx)
	if err == nil {
		x.next = r.Offset + 1
	}
	return r, err
}

func (x *exchange) End(ctx context.Context, commit bool) (bool, error) {
	if commit {
		err := x.commit(ctx)
		if err == nil {
			return true, nil
		}
		log.Print(err)
		var k kafka.Error
		if errors.As(err, &k) && k.Code() == kafka.ErrFenced {
			return false, matrix.ErrFenced
		}
		if !k.TxnRequiresAbort() {
			return false, err
		}
	}
	if err := again(func() error { return x.AbortTransaction(ctx) }); err != nil {
		return false, err
	}
	if err := x.Leave(); err != nil { // the next member begins where the group is
		return false, err
	}
	return false, x.join()
}

func (x *exchange) commit(ctx context.Context) error {
	if x.next > 0 {
		meta, err := x.Member.(member).GetConsumerGroupMetadata()
		if err != nil {
			return err
		}
		at := []kafka.TopicPartition{{Topic: &x.topic, Partition: 0, Offset: kafka.Offset(x.next)}}
		if err := again(func() error { return x.SendOffsetsToTransaction(ctx, at, meta) }); err != nil {
			return err
		}
	}
	return again(func() error { return x.CommitTransaction(ctx) })
}

func (x *exchange) Close() error { return errors.Join(x.Leave(), x.producer.Close()) }
