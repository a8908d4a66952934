//go:build !old

package main

import (
	"crypto/sha256"

	"github.com/IBM/sarama"
	"github.com/xdg-go/scram"
)

// newSCRAM makes the client's side of SCRAM-SHA-256, which sarama's users bring, as its manual
// says.
func newSCRAM() sarama.SCRAMClient { return &scramClient{} }

type scramClient struct{ *scram.ClientConversation }

func (c *scramClient) Begin(user, password, authzID string) error {
	cl, err := scram.HashGeneratorFcn(sha256.New).NewClient(user, password, authzID)
	if err == nil {
		c.ClientConversation = cl.NewConversation()
	}
	return err
}
