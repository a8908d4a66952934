// Command record plays the conformance script against a cluster and records its responses: go run
// ./test/kafka/conformance/record -at host:port -to dir.
//
// With -outage it plays the script of an outage instead, in which it stops one of the brokers whose
// pids are named.
package main

import (
	"errors"
	"flag"
	"fmt"
	"os"
	"strconv"
	"strings"
	"syscall"

	"github.com/chronik-go/chronik/test/kafka/conformance"
)

func main() {
	at := flag.String("at", "127.0.0.1:9091", "one of the cluster's three brokers")
	to := flag.String("to", "test/kafka/conformance/testdata", "where the answers go")
	only := flag.String("only", "", "the keys of some APIs, separated by commas; with -sequences: a part of the names of kinds")
	outage := flag.String("outage", "", "how a broker is stopped: TERM or KILL")
	pids := flag.String("pids", "", "of brokers 1 to 3, separated by commas")
	batches := flag.String("batches", "", "record what becomes of record batches of every shape instead; the topics' names begin with this")
	sasl := flag.String("sasl", "", "the SASL listener of the broker; records what clients may do instead (test/support/kafka/kafka.sh with KAFKA_USERS=1)")
	check := flag.Bool("check", false, "with -outage: compare with what is recorded instead of writing")
	sequences := flag.Int("sequences", 0, "record so many random sequences of clients of each kind instead, on a cluster of one broker")
	first := flag.Int("first", 1, "with -sequences: the first seed")
	flag.Parse()
	err := errors.Join(os.MkdirAll(*to+"/outage", 0o755), os.MkdirAll(*to+"/access", 0o755))
	if err == nil {
		switch {
		case *sequences > 0:
			err = conformance.RecordSequences(*at, *to+"/sequences", *only, *first, *sequences, say)
		case *batches != "":
			err = conformance.RecordBatches(*at, *batches, *to+"/batches.txt")
		case *outage != "":
			err = recordOutage(*at, *to, *outage, *pids, *check)
		default:
			err = recordAll(*at, *sasl, *to, *only)
		}
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, "record:", err)
		os.Exit(1)
	}
}

func say(format string, args ...any) { fmt.Printf(format+"\n", args...) }

// numbers are those in a list separated by commas.
func numbers(list string) ([]int, error) {
	var out []int
	for _, s := range strings.FieldsFunc(list, func(r rune) bool { return r == ',' }) {
		n, err := strconv.Atoi(s)
		if err != nil {
			return nil, err
		}
		out = append(out, n)
	}
	return out, nil
}

func recordAll(at, sasl, to, only string) error {
	some, err := numbers(only)
	if err != nil {
		return fmt.Errorf("-only: %w", err)
	}
	var keys []int16
	for _, n := range some {
		keys = append(keys, int16(n))
	}
	if sasl != "" {
		return conformance.RecordAccess(at, sasl, to, keys, say)
	}
	return conformance.Record(at, to, keys, say)
}

func recordOutage(at, to, how, list string, check bool) error {
	signal, ok := map[string]syscall.Signal{"TERM": syscall.SIGTERM, "KILL": syscall.SIGKILL}[how]
	if !ok {
		return errors.New("-outage is TERM or KILL")
	}
	pids, err := numbers(list)
	if err != nil || len(pids) != 3 {
		return fmt.Errorf("-pids=%q: the process ids of brokers 1 to 3 are needed", list)
	}
	return conformance.RecordOutage(at, to, check, func(node int32) error { return syscall.Kill(pids[node-1], signal) }, say)
}
