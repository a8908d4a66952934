package disaster

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"

	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/test/support/harness"
)

// streams counts words with Kafka Streams, which deletes the records of its repartition as it goes.
type streams struct{ classPath string }

const (
	quickJava      = "-XX:TieredStopAtLevel=1"
	wordPartitions = 2
	// lastMark is added to each word in each partition. The sums then show that all words are counted.
	lastMark = 1_000_000_000
)

func (s *streams) setUp(c *cluster) {
	jars, err := harness.Jars(c.t.Context(), "kafka-streams", "4.4.0")
	c.must(err)
	classes := c.t.TempDir()
	compile := exec.CommandContext(c.bounded(), "javac", "-J"+quickJava, "-proc:none", "-cp", jars, "-d", classes, "testdata/Sum.java")
	compile.Stderr = os.Stderr
	c.must(compile.Run())
	s.classPath = jars + string(os.PathListSeparator) + classes
	c.run("topic create words -p", fmt.Sprint(wordPartitions))
	c.run("topic create sums -p 2")
}

// count runs Kafka Streams without local state, and kills it when ctx ends.
func (s *streams) count(ctx context.Context, c *cluster, dir string) {
	cmd := exec.CommandContext(ctx, "java", quickJava, "-XX:+UseSerialGC", "-Xmx256m", "-Djava.io.tmpdir="+dir,
		"-Dorg.slf4j.simpleLogger.defaultLogLevel=error", "-cp", s.classPath, "Sum", strings.Join(c.Brokers(), ","), dir)
	cmd.Stdout = os.Stderr
	cmd.Stderr = os.Stderr
	_, err := cmd.StdinPipe() // It ends with this process.
	if err == nil {
		err = cmd.Run()
	}
	if ctx.Err() == nil {
		c.t.Errorf("Kafka Streams has ended: %v", err)
	}
}

func addWord(ctx context.Context, cl *kgo.Client, word string, partition, n int) error {
	r := &kgo.Record{Topic: "words", Partition: int32(partition), Key: []byte(word), Value: fmt.Append(nil, n)}
	return cl.ProduceSync(ctx, r).FirstErr()
}

func (s *streams) work(ctx context.Context, c *cluster, l *ledger) {
	cl := c.client(ctx, kgo.RecordPartitioner(kgo.ManualPartitioner()), kgo.ConsumeTopics("sums"), kgo.FetchIsolationLevel(kgo.ReadCommitted()))
	var others sync.WaitGroup
	defer others.Wait()
	others.Go(func() { s.count(ctx, c, c.t.TempDir()) })
	others.Go(func() {
		for n := 0; pause(ctx, pace); n++ {
			_ = addWord(ctx, cl, fmt.Sprint(l.run, n%5), n%wordPartitions, 1) // The check takes the words from their topic.
		}
	})
	for ctx.Err() == nil {
		cl.PollFetches(ctx).EachRecord(func(sum *kgo.Record) {
			if l.owns(string(sum.Key)) {
				l.note(fmt.Sprintf("%s %s", sum.Key, sum.Value))
			}
		})
	}
}

func (s *streams) check(c *cluster, l *ledger, p promise) {
	words := c.read("words")
	for _, seen := range l.before(p.keeps) {
		word, sum, _ := strings.Cut(seen, " ")
		if n, _ := strconv.Atoi(sum); len(words[word]) < n {
			c.t.Fatalf("%s was counted %d times, and is there %d times", word, n, len(words[word]))
		}
	}
	ctx, cancel := context.WithCancel(c.bounded())
	var counting sync.WaitGroup
	defer counting.Wait()
	defer cancel()
	counting.Go(func() { s.count(ctx, c, c.t.TempDir()) })
	cl := c.client(ctx, kgo.RecordPartitioner(kgo.ManualPartitioner()))
	for word, all := range words {
		if !l.owns(word) {
			continue
		}
		got := finalCount(ctx, c, cl, word)
		if got < len(all) || got > len(all) && p.whole {
			c.t.Errorf("%s is there %d times, and is counted %d times", word, len(all), got)
		}
	}
}

// finalCount returns the count of a word once Kafka Streams has dealt with all its records.
func finalCount(ctx context.Context, c *cluster, cl *kgo.Client, word string) (sum int) {
	for partition := range wordPartitions {
		c.must(addWord(ctx, cl, word, partition, lastMark))
	}
	c.until(func() error {
		if sums := c.read("sums")[word]; sums != nil {
			sum, _ = strconv.Atoi(sums[len(sums)-1])
		}
		if sum < wordPartitions*lastMark {
			return fmt.Errorf("the sum of %s stays at %d", word, sum)
		}
		return nil
	})
	return sum - wordPartitions*lastMark
}
