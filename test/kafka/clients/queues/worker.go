package main

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/sasl/scram"
)

// work is a member of a share group. The first word of a job says what to do with it: "poison" is
// always released, "retry" is released at its first delivery, and "reject" is rejected. The member
// prints the jobs that it accepts. It ends with the first error that its client reports.
func work(brokers, group, topic string) error {
	c, err := kgo.NewClient(kgo.SeedBrokers(strings.Split(brokers, ",")...), kgo.ShareGroup(group), kgo.ConsumeTopics(topic),
		kgo.FetchMaxWait(500*time.Millisecond), // as in the other clients
		kgo.SASL(scram.Auth{User: user, Pass: password}.AsSha512Mechanism()))
	if err != nil {
		return err
	}
	defer c.Close()
	for {
		jobs := c.PollFetches(context.Background())
		if err := jobs.Err(); err != nil {
			return err
		}
		for job := range jobs.RecordsAll() {
			switch kind, _, _ := strings.Cut(string(job.Value), " "); {
			case kind == "poison", kind == "retry" && job.DeliveryCount() == 1:
				job.Ack(kgo.AckRelease)
			case kind == "reject":
				job.Ack(kgo.AckReject)
			default:
				fmt.Println(string(job.Value))
				job.Ack(kgo.AckAccept)
			}
		}
	}
}
