package bystanders

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"golang.org/x/sys/unix"
)

// fewOpenFiles allows eight files to be sent at a time.
var fewOpenFiles = setup{flags: []string{"--max-open-files", "16"}}

// slowConsumersOfManyFiles each replay a partition of their own, so each needs another file.
func slowConsumersOfManyFiles(n, rate int) func(*rig) {
	return func(r *rig) {
		r.createTopic("backlog", n)
		r.fill("backlog", 10*kB)
		r.crowd.add(n, func(m *member) error { return consuming(rate, fromStart(int32(m.index)))(m) })
	}
}

// fromStart makes a consumer read one partition of the topic "backlog".
func fromStart(partition int32) kgo.Opt {
	return kgo.ConsumePartitions(map[string]map[int32]kgo.Offset{"backlog": {partition: kgo.NewOffset().AtStart()}})
}

// coldConsumers read old records as fast as they can. Another member keeps evicting the segments from the page cache,
// as if the topic were larger than the memory.
func coldConsumers(n int) func(*rig) {
	return func(r *rig) {
		r.createBacklog("backlog", 10*kB)
		r.crowd.add(1, func(m *member) error {
			return m.loop(func() error {
				time.Sleep(20 * time.Millisecond)
				return evictSegments(r.cluster.Node(1).Dir, "backlog")
			})
		})
		r.crowd.add(n, func(m *member) error {
			return m.loop(func() error {
				client, err := r.newClient(m.ctx, m.name(), m.link(0), fromStart(int32(m.index%backlogPartitions)), kgo.FetchMaxWait(10*time.Millisecond))
				if err != nil {
					return err
				}
				defer client.Close()

				time.Sleep(100 * time.Millisecond)
				return client.PollFetches(m.ctx).Err()
			})
		})
	}
}

// evictSegments removes a topic's segments in a node's directory from the page cache. That spares the bystander's.
func evictSegments(dir, topic string) error {
	return filepath.WalkDir(dir, func(path string, _ fs.DirEntry, err error) error {
		if err == nil && filepath.Ext(path) == ".log" && strings.Contains(path[len(dir):], topic) {
			err = evict(path)
		}
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	})
}

func evict(path string) error {
	file, err := os.Open(path)
	if err != nil {
		return err
	}
	defer file.Close()

	return unix.Fadvise(int(file.Fd()), 0, 0, unix.FADV_DONTNEED)
}
