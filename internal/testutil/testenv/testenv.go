// Package testenv reads the two variables with which random and timed tests run something else than their usual cases.
//
// CHRONIK_TEST_SEED is one seed, such as 7, or a range, such as 100-400. CHRONIK_TEST_DURATION is a time, such as 10m.
// Both functions panic if the value is malformed, because a run that ignored it would seem to have tested more than
// it has.
package testenv

import (
	"fmt"
	"iter"
	"os"
	"strconv"
	"strings"
	"time"
)

const (
	seedVariable     = "CHRONIK_TEST_SEED"
	durationVariable = "CHRONIK_TEST_DURATION"
)

// SeedRange is a range of consecutive seeds.
type SeedRange struct {
	First uint64
	Count uint64
	// Chosen is true if the range comes from the environment, and false if it is the test's usual one.
	Chosen bool
}

// All yields the seeds in order.
func (r SeedRange) All() iter.Seq[uint64] {
	return func(yield func(uint64) bool) {
		for i := range r.Count {
			if !yield(r.First + i) {
				return
			}
		}
	}
}

// Seeds returns the seeds of CHRONIK_TEST_SEED. Without that variable it returns the usual ones, which the arguments give.
func Seeds(first, count uint64) SeedRange {
	text := os.Getenv(seedVariable)
	if text == "" {
		return SeedRange{First: first, Count: count}
	}

	firstText, lastText, isRange := strings.Cut(text, "-")
	if !isRange {
		lastText = firstText
	}
	first, firstErr := strconv.ParseUint(firstText, 10, 64)
	last, lastErr := strconv.ParseUint(lastText, 10, 64)
	if firstErr != nil || lastErr != nil || last < first {
		panic(fmt.Sprintf("%s=%q: give a seed such as 7, or a range such as 100-400", seedVariable, text))
	}
	return SeedRange{First: first, Count: last - first + 1, Chosen: true}
}

// Seed returns the first seed of CHRONIK_TEST_SEED, or the usual one without that variable.
func Seed(usual uint64) uint64 { return Seeds(usual, 1).First }

// Duration returns the time of CHRONIK_TEST_DURATION, or the usual one without that variable.
func Duration(usual time.Duration) time.Duration {
	text := os.Getenv(durationVariable)
	if text == "" {
		return usual
	}

	duration, err := time.ParseDuration(text)
	if err != nil || duration < 0 {
		panic(fmt.Sprintf("%s=%q: give a time such as 30s or 10m", durationVariable, text))
	}
	return duration
}
