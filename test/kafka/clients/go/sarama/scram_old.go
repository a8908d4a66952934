//go:build old

package main

import "github.com/IBM/sarama"

// newSCRAM: the old version logs in with PLAIN.
func newSCRAM() sarama.SCRAMClient { return nil }
