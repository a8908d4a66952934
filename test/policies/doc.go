// Package policies tests that topic policies hold on every way in, that they never block a recovery, and that each tool
// can manage them. Its clusters run in the test's process. make policies adds Java's admin client and Kafka Streams.
package policies
