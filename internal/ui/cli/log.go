//go:build unix

package cli

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/chronik-go/chronik/internal/base/vfs"
	"github.com/chronik-go/chronik/internal/cluster/controller/bootstrap"
	"github.com/chronik-go/chronik/internal/storage/record"
	"github.com/chronik-go/chronik/internal/storage/segment"
	"github.com/chronik-go/chronik/internal/storage/segment/salvage"
	"github.com/chronik-go/chronik/internal/storage/wal"
	"github.com/chronik-go/chronik/internal/ui/client"
)

func logCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "log", Short: "Inspect a data directory offline, without modifying it"}
	verify := &cobra.Command{
		Use:   "verify DIR",
		Short: "Check a node's data for corruption; exit with 1 if any is found",
		Args:  cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			warnRunning(args[0], cmd.ErrOrStderr())
			return verifyDir(args[0], cmd.OutOrStdout())
		},
	}
	o := dumpOptions{reported: map[fileByte]bool{}, checkpoints: map[string]map[uint64]wal.Checkpoint{}, next: map[string]int64{}}
	var committed bool
	dump := &cobra.Command{
		Use:   "dump DIR|FILE",
		Short: "Print the records of a partition or segment file, or the entries of a write-ahead log",
		Args:  cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			if o.output != "text" && o.output != "json" {
				return fmt.Errorf("-o %s: the output is text or json", o.output)
			}
			warnRunning(args[0], cmd.ErrOrStderr())
			o.out, o.errs = cmd.OutOrStdout(), cmd.ErrOrStderr()
			run := o.dump
			if committed {
				run = o.dumpCommitted
			}
			err := run(args[0])
			if errors.Is(err, errEnough) {
				return nil
			}
			return err
		},
	}
	f := dump.Flags()
	f.StringVarP(&o.output, "output", "o", "text", "text, or json with one object on each line")
	f.Int64Var(&o.from, "from", 0, "the offset to start at; in a write-ahead log, the raft index")
	f.IntVar(&o.most, "max", math.MaxInt, "print at most this many lines; missing files are reported at the end")
	f.BoolVar(&o.batches, "batches", false, "print batch headers instead of records")
	f.BoolVar(&committed, "committed", false,
		"print only what a read_committed consumer sees; with -o json, in the format of produce --input json")
	dump.MarkFlagsMutuallyExclusive("committed", "batches")
	cmd.AddCommand(verify, dump)
	return cmd
}

// warnRunning prints a warning if a server uses the directory: files that it is writing at the moment may
// look corrupt.
func warnRunning(dir string, out io.Writer) {
	for range 6 { // from a segment's file up to the data directory
		if isRunning(dir) {
			fmt.Fprintf(out, "a server is running on %s: files that it is writing may look corrupt; to be sure, stop "+
				"it and check again\n", dir)
			return
		}
		dir = filepath.Dir(dir)
	}
}

// isRunning reports whether a node uses a data directory.
func isRunning(dir string) bool { return vfs.OS{}.Locked(filepath.Join(dir, "LOCK")) }

// errEnough ends a dump that has printed as many lines as were asked for.
var errEnough = errors.New("enough")

// fileByte is a byte position in a file.
type fileByte struct {
	file string
	pos  int64
}

type dumpOptions struct {
	output  string
	from    int64
	most    int // lines still to print
	batches bool
	out     io.Writer
	errs    io.Writer // receives notes and warnings
	// reported has the places at which the scan of a write-ahead log has found damage.
	reported map[fileByte]bool
	// checkpoints has the result of intactCheckpoints, by its directory.
	checkpoints map[string]map[uint64]wal.Checkpoint
	// next has the offset after the last printed batch, by the partition's directory.
	next map[string]int64
	// committed is nil without --committed.
	committed *committedDump
}

// dump prints a file or directory of any kind.
func (o *dumpOptions) dump(path string) error {
	info, err := os.Stat(path)
	if err != nil {
		return err
	}
	if !info.IsDir() {
		switch filepath.Ext(strings.TrimSuffix(path, ".tmp")) {
		case ".log", ".swap", ".cleaned", ".repaired":
			return o.file(path)
		case ".wal":
			if !wal.IsFile(filepath.Base(path)) {
				return fmt.Errorf("%s: a file of the write-ahead log can only be read under its own name, such as 0000000001.wal", path)
			}
			return o.wal(filepath.Dir(path), path)
		}
		return fmt.Errorf("%s is neither a segment (.log) nor a file of the write-ahead log (.wal)", path)
	}
	entries, err := os.ReadDir(path)
	if err != nil {
		return err
	}
	inner, err := subdirs(path)
	if err != nil {
		return err
	}
	// In a directory that holds generation or partition directories, any other entry is a stray, such as a copy that an
	// operator made.
	generation := isGeneration(info.Name())
	if generation || !slices.ContainsFunc(inner, isReplicaDir) {
		var names []string // files only, because a topic's directory may be named like a log file
		for _, e := range entries {
			if !slices.Contains(inner, filepath.Join(path, e.Name())) {
				names = append(names, e.Name())
			}
		}
		if !generation && slices.ContainsFunc(names, wal.IsFile) {
			return o.wal(path, "")
		}
		// A generation's directory may be empty, and a topic may be named like a generation.
		if found := salvage.List(path, names); len(found) > 0 || generation && !slices.ContainsFunc(inner, isReplicaDir) {
			return o.segments(path, found)
		}
	}
	others := slices.DeleteFunc(slices.Clone(inner), isTopicDir) // topics may have any name
	if info.Name() == "topics" && len(others) < len(inner) {
		others = nil // it holds topics, so its other directories count as topics too
	}
	if slices.ContainsFunc(others, func(s string) bool { return filepath.Base(s) == "topics" || filepath.Base(s) == "wal" }) {
		return fmt.Errorf("%s is a whole data directory: name one partition (%s) or the write-ahead log (%s)", path,
			filepath.Join(path, "topics", "TOPIC", "PARTITION.GROUP"), filepath.Join(path, "wal"))
	}
	if len(inner) == 0 {
		return fmt.Errorf("%s contains neither segments nor a write-ahead log", path)
	}
	sift := slices.ContainsFunc(others, isReplicaDir)
	var failed error // one directory must not hide the records of the later ones
	for _, e := range entries {
		if bootstrap.IsOwnerFile(e.Name()) {
			continue
		}
		name := filepath.Join(path, e.Name())
		if !slices.Contains(inner, name) || sift && !isReplicaDir(name) || info.Name() == "topics" && isForeignDir(name) {
			fmt.Fprintf(o.errs, "%s is left out: name it to print it\n", name)
		} else if err := o.dump(name); errors.Is(err, errEnough) {
			return cmp.Or(failed, err)
		} else {
			failed = errors.Join(failed, err)
		}
	}
	return failed
}

func (o *dumpOptions) damaged(bad *segment.DamageError) error {
	if o.committed != nil { // its output has only records
		o.committed.damaged = true
		_, err := fmt.Fprintln(o.errs, "DAMAGED  "+bad.Error())
		return err
	}
	return o.line("DAMAGED  "+bad.Error(), damagedLine{bad.File, bad.Offset, bad.Error()})
}

// line prints one line: text, or v as a JSON object.
func (o *dumpOptions) line(text string, v any) error {
	if o.most <= 0 {
		return errEnough
	}
	o.most--
	if o.output == "json" {
		b, err := json.Marshal(v)
		if err != nil {
			return err
		}
		text = string(b)
	}
	_, err := fmt.Fprintln(o.out, text)
	return err
}

type damagedLine struct {
	File    string `json:"file"`
	Byte    int64  `json:"byte"`
	Damaged string `json:"damaged"`
}

type unreadableLine struct {
	Base       int64  `json:"baseOffset"`
	Last       int64  `json:"lastOffset"`
	Unreadable string `json:"unreadable"`
}

type batchLine struct {
	Base      int64  `json:"baseOffset"`
	Last      int64  `json:"lastOffset"`
	Epoch     int32  `json:"leaderEpoch"`
	Count     int32  `json:"records"`
	Size      int    `json:"bytes"`
	Byte      int64  `json:"byte"`
	CRC       string `json:"crc"`
	Codec     string `json:"compression"`
	Producer  int64  `json:"producerId"`
	PEpoch    int16  `json:"producerEpoch"`
	Sequence  int32  `json:"baseSequence"`
	Timestamp int64  `json:"maxTimestamp"`
	Control   bool   `json:"control,omitempty"`
	Txn       bool   `json:"transactional,omitempty"`
}

// recordLine is a record in the JSON output. It encodes bytes that are not UTF-8 as client.Record does. Headers has
// only the last header of each name, as text; List has all of them unchanged.
type recordLine struct {
	Offset    int64             `json:"offset"`
	Timestamp int64             `json:"timestamp"`
	Key       *string           `json:"key"`
	KeyBytes  []byte            `json:"key_base64,omitempty"`
	Value     *string           `json:"value"`
	Bytes     []byte            `json:"value_base64,omitempty"`
	Headers   map[string]string `json:"headers,omitempty"`
	List      []client.Header   `json:"header_list,omitempty"`
}

func newRecordLine(offset int64, r record.Record) recordLine {
	byName := map[string]string{}
	for _, x := range r.Headers {
		byName[string(x.Key)] = string(x.Value)
	}
	j := client.NewRecord(wholeRecord(offset, r))
	return recordLine{offset, r.Timestamp, j.Key, j.KeyBytes, j.Value, j.Bytes, byName, j.Headers}
}

// maxDecompressed bounds the size of a batch's records, in bytes. No broker accepts as much.
const maxDecompressed = 1 << 30

// batch prints the batch at the byte pos of its file.
func (o *dumpOptions) batch(h record.Header, b []byte, pos int64) error {
	if o.batches {
		l := batchLine{h.BaseOffset, h.LastOffset(), h.LeaderEpoch, h.Count, h.Size(), pos, fmt.Sprintf("%08x", h.CRC), h.Codec().String(),
			h.ProducerID, h.ProducerEpoch, h.BaseSequence, h.MaxTimestamp, h.IsControl(), h.IsTransactional()}
		return o.line(fmt.Sprintf("offsets %d-%d  epoch %d  %d records  %d bytes at %d  crc %s  %s  producer %d/%d sequence %d  %s",
			l.Base, l.Last, l.Epoch, l.Count, l.Size, l.Byte, l.CRC, l.Codec, l.Producer, l.PEpoch, l.Sequence, when(l.Timestamp)), l)
	}
	err := record.Records(b, maxDecompressed, func(r record.Record) error {
		if h.BaseOffset+int64(r.OffsetDelta) < o.from {
			return nil
		}
		l := newRecordLine(h.BaseOffset+int64(r.OffsetDelta), r)
		return o.line(recordText(l.Offset, r), l)
	})
	if unreadable(err) {
		return o.line(fmt.Sprintf("UNREADABLE  records of offsets %d-%d, as their producer sent them: %v", h.BaseOffset, h.LastOffset(), err),
			unreadableLine{h.BaseOffset, h.LastOffset(), err.Error()})
	}
	return err
}

// unreadable reports whether an error of record.Records is about the records.
func unreadable(err error) bool {
	return errors.Is(err, record.ErrInvalid) || errors.Is(err, record.ErrCorrupt) || errors.Is(err, record.ErrTooLarge)
}

func wholeRecord(offset int64, r record.Record) *kgo.Record {
	whole := &kgo.Record{Offset: offset, Timestamp: time.UnixMilli(r.Timestamp), Key: r.Key, Value: r.Value}
	for _, x := range r.Headers {
		whole.Headers = append(whole.Headers, kgo.RecordHeader{Key: string(x.Key), Value: x.Value})
	}
	return whole
}

func recordText(offset int64, r record.Record) string {
	return fmt.Sprintf("%d  %s  key %s  value %s", offset, when(r.Timestamp), quoted(r.Key), quoted(r.Value))
}

func quoted(b []byte) string {
	if b == nil {
		return "null"
	}
	return strconv.Quote(string(b))
}

func when(ms int64) string {
	if ms < 0 {
		return "no time"
	}
	return time.UnixMilli(ms).UTC().Format("2006-01-02T15:04:05.000Z")
}

type walLine struct {
	File   string `json:"file"`
	Byte   int64  `json:"byte"`
	Kind   string `json:"kind"`
	Group  uint64 `json:"group"`
	Number uint64 `json:"number"`
	Index  uint64 `json:"index"`
	Term   uint64 `json:"term"`
	Size   int    `json:"bytes"`
	Bad    string `json:"damaged,omitempty"`
}

// wal prints the records of a write-ahead log, or only those of one of its files.
func (o *dumpOptions) wal(dir, only string) error {
	if o.committed != nil {
		return fmt.Errorf("%s is a write-ahead log: --committed needs the directory of a topic or partition", dir)
	}
	other := func(file string) bool { return only != "" && filepath.Base(file) != filepath.Base(only) }
	err := wal.Scan(vfs.OS{}, dir, func(r wal.Record) error {
		if other(r.File) || r.Index != 0 && int64(r.Index) < o.from {
			return nil
		}
		l := walLine{r.File, r.Offset, r.Kind.String(), r.Group, r.Seq, r.Index, r.Term, r.Bytes, r.Bad}
		s := fmt.Sprintf("%s:%d  %s  group %d number %d  index %d term %d  %d bytes", filepath.Base(l.File), l.Byte, l.Kind,
			l.Group, l.Number, l.Index, l.Term, l.Size)
		if r.Hard != nil {
			s += fmt.Sprintf("  (term %d, vote %d, commit %d)", r.Hard.Term, r.Hard.Vote, r.Hard.Commit)
		}
		if r.Bad != "" {
			s += "  DAMAGED: " + r.Bad
			o.reported[fileByte{r.File, r.Block}], o.reported[fileByte{r.File, r.Offset}] = true, true
		}
		return o.line(s, l)
	})
	if err != nil {
		return err
	}
	// Scan can't tell a lost file, or the lost end of one, from space that was never used.
	rep, err := wal.Verify(vfs.OS{}, dir)
	if err != nil {
		return err
	}
	var all []damagedLine
	if c := rep.Corrupt; c != nil {
		all = append(all, damagedLine{c.File, c.Offset, c.Reason})
	}
	for _, g := range rep.Groups {
		if d := g.Damage; d != nil && !o.reported[fileByte{d.File, d.Offset}] {
			o.reported[fileByte{d.File, d.Offset}] = true
			all = append(all, damagedLine{d.File, d.Offset, d.Reason})
		}
	}
	for _, d := range all {
		if other(d.File) {
			continue
		}
		if err := o.line(fmt.Sprintf("%s:%d  DAMAGED: %s", filepath.Base(d.File), d.Byte, d.Damaged), d); err != nil {
			return err
		}
	}
	return nil
}

var errDamage = errors.New("corruption was found: see the lines above, and docs/damage.md for how to repair it")
