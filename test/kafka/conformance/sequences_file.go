package conformance

import (
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"
)

// RecordSequences draws sequences of each kind whose name contains only, from the seeds first to
// first+count-1, plays them on a cluster of one broker, and writes them below dir with its answers.
// It plays each one twice, and keeps the steps up to the first that was answered in another way.
func RecordSequences(bootstrap, dir, only string, first, count int, say func(format string, args ...any)) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}
	for kind, k := range kinds {
		if !strings.Contains(k.name, only) {
			continue
		}
		drawn := make([]sequence, count)
		for i := range drawn {
			drawn[i].name = strconv.Itoa(first + i)
			for _, does := range k.draw(rand.New(rand.NewPCG(uint64(first+i), uint64(kind)))) {
				drawn[i].steps = append(drawn[i].steps, step{does: does})
			}
		}
		began := time.Now()
		played := make([][2]sequence, count)
		err := each(count, 16, func(i int) (err error) {
			for n := range played[i] {
				if played[i][n], err = drawn[i].on(kind, bootstrap, time.Second); err != nil {
					say("%v", err)
					return nil
				}
			}
			return nil
		})
		if err != nil {
			return err
		}
		var keep []sequence
		for _, p := range played {
			same := 0
			for same < min(len(p[0].steps), len(p[1].steps)) && p[0].steps[same] == p[1].steps[same] {
				same++
			}
			if same < min(len(p[0].steps), len(p[1].steps)) {
				x, y := p[0].steps[same], p[1].steps[same]
				say("%s %s is not always answered in the same way: %s: %q, %q", k.name, p[0].name, x.does, x.answer, y.answer)
			}
			if same > 4 {
				keep = append(keep, sequence{p[0].name, p[0].steps[:same]})
			}
		}
		if err := saveSequences(filepath.Join(dir, k.name+".txt"), keep); err != nil {
			return err
		}
		say("%s: %d sequences in %v", k.name, len(keep), time.Since(began).Round(time.Second))
	}
	return nil
}

// each calls f with 0 to n-1, at most some of them at a time, and returns the first error.
func each(n, some int, f func(i int) error) error {
	var wg sync.WaitGroup
	var once sync.Once
	var failed error
	turn := make(chan struct{}, some)
	for i := range n {
		turn <- struct{}{}
		wg.Go(func() {
			if err := f(i); err != nil {
				once.Do(func() { failed = err })
			}
			<-turn
		})
	}
	wg.Wait()
	return failed
}

// on plays a sequence on a cluster of one broker, with a topic and a group of its own.
func (s *sequence) on(kind int, bootstrap string, moment time.Duration) (sequence, error) {
	c, err := connectAs(bootstrap, "", 1)
	if err != nil {
		return sequence{}, err
	}
	defer c.close()
	return s.run(kind, c, fmt.Sprintf("%s-%s-%d-", kinds[kind].name, s.name, time.Now().UnixNano()), moment)
}

// A file of sequences has a line with the name of each, and below it one for each step: the action,
// a tab, and the answer.

func saveSequences(name string, all []sequence) error {
	var b strings.Builder
	for _, s := range all {
		fmt.Fprintf(&b, "# %s\n", s.name)
		for _, x := range s.steps {
			fmt.Fprintf(&b, "%s\t%s\n", x.does, x.answer)
		}
	}
	return os.WriteFile(name, []byte(b.String()), 0o644)
}

func loadSequences(name string) ([]sequence, error) {
	b, err := os.ReadFile(name)
	if err != nil {
		return nil, err
	}
	var all []sequence
	for _, line := range strings.Split(strings.TrimSpace(string(b)), "\n") {
		if title, ok := strings.CutPrefix(line, "# "); ok {
			all = append(all, sequence{name: title})
			continue
		}
		does, answer, ok := strings.Cut(line, "\t")
		if !ok || len(all) == 0 {
			return nil, fmt.Errorf("%s: %q is no step of a sequence", name, line)
		}
		last := &all[len(all)-1]
		last.steps = append(last.steps, step{does, answer})
	}
	return all, nil
}
