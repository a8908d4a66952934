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

	"github.com/chronik-go/chronik/internal/controller/bootstrap"
	"github.com/chronik-go/chronik/internal/ops"
	"github.com/chronik-go/chronik/internal/partition/integrity"
	"github.com/chronik-go/chronik/internal/record"
	"github.com/chronik-go/chronik/internal/segment"
	"github.com/chronik-go/chronik/internal/vfs"
	"github.com/chronik-go/chronik/internal/wal"
)

func logCommand() *cobra.Command {
	cmd := &cobra.Command{Use: "log", Short: "Check or print the files of a data directory, without a server and without changing them"}
	verify := &cobra.Command{
		Use:   "verify DIR",
		Short: "Check the data that a node needs; exit code 1 on damage",
		Args:  cobra.ExactArgs(1),
		RunE: func(cmd *cobra.Command, args []string) error {
			warnRunning(args[0], cmd.ErrOrStderr())
			return verifyDir(args[0], cmd.OutOrStdout())
		},
	}
	o := dumpOptions{reported: map[fileByte]bool{}, asked: map[string]bool{}, next: map[string]int64{}}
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
			err := o.dump(args[0])
			if errors.Is(err, errEnough) {
				return nil
			}
			return err
		},
	}
	f := dump.Flags()
	f.StringVarP(&o.output, "output", "o", "text", "text, or json with one object on each line")
	f.Int64Var(&o.from, "from", 0, "the offset to start at; in a write-ahead log, the raft index")
	f.IntVar(&o.most, "max", math.MaxInt, "print at most this many lines; lost files and ends are named after the last record")
	f.BoolVar(&o.batches, "batches", false, "print batch headers instead of records")
	cmd.AddCommand(verify, dump)
	return cmd
}

// warnRunning prints a warning if a server uses the directory: files that it is writing at the
// moment may look damaged.
func warnRunning(dir string, out io.Writer) {
	for range 4 {
		if (vfs.OS{}).Locked(filepath.Join(dir, "LOCK")) {
			fmt.Fprintf(out, "a server is running on %s: files that it is writing may look damaged; to be sure, stop it and check again\n", dir)
			return
		}
		dir = filepath.Dir(dir)
	}
}

// errEnough ends a dump that has printed as many lines as were asked for.
var errEnough = errors.New("enough")

// fileByte is a place in a file.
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
	errs    io.Writer // takes notes
	// reported has the places at which the scan has found damage.
	reported map[fileByte]bool
	// asked has the directories whose mark of damage was looked for.
	asked map[string]bool
	// next has the offset behind the last printed batch, by the partition's directory.
	next map[string]int64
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
			return o.segment(path)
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
	// Other entries beside generations or partitions are strays, such as an operator's copies.
	generation := isGeneration(info.Name())
	if generation || !slices.ContainsFunc(inner, isReplicaDir) {
		for _, e := range entries {
			if name := filepath.Join(path, e.Name()); !generation && wal.IsFile(e.Name()) && !slices.Contains(inner, name) {
				return o.wal(path, "")
			}
		}
		plan, err := segment.ReadPlan(vfs.OS{}, path, -1)
		if err != nil {
			return err
		}
		// A generation's directory may be empty. A topic may be named like it, or like a segment.
		isFile := func(s segment.SegmentFile) bool { return !slices.Contains(inner, s.File) }
		if generation && !slices.ContainsFunc(inner, isReplicaDir) || slices.ContainsFunc(plan.Segments, isFile) {
			return o.segments(path, plan)
		}
	}
	others := slices.DeleteFunc(slices.Clone(inner), isTopicDir) // topics may have any name
	if info.Name() == "topics" && len(others) < len(inner) {
		others = nil // it holds topics, so its other directories count as topics too
	}
	if slices.ContainsFunc(others, func(s string) bool { return filepath.Base(s) == "topics" || filepath.Base(s) == "wal" }) {
		return fmt.Errorf("%s is a whole data directory: name one partition (%s) or the write-ahead log (%s)", path, filepath.Join(path, "topics", "TOPIC", "PARTITION.GROUP"), filepath.Join(path, "wal"))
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

// segments prints a directory of segments as the next start of the server will see it: with a
// compacted segment that a crash kept from being put in place, and without those that it replaces.
func (o *dumpOptions) segments(dir string, plan segment.Plan) error {
	o.noteMark(dir)
	start := int64(-1)
	for _, s := range plan.Segments {
		if s.End >= 0 && s.End <= o.from {
			start = s.End
			continue
		}
		if err := o.segment(s.File); err != nil {
			return err
		}
	}
	return o.lost(dir, start)
}

// lost prints the damage that the scan of single files can't see: a lost file, or the lost end of
// one. It leaves out the segments below start.
func (o *dumpOptions) lost(dir string, start int64) error {
	if o.most <= 0 {
		return errEnough
	}
	rep, err := segment.VerifyDir(vfs.OS{}, dir, start, -1)
	if err != nil {
		return err
	}
	var all []*segment.DamageError
	for i := range rep.Missing {
		all = append(all, &rep.Missing[i])
	}
	for _, f := range rep.Files {
		for _, x := range f.Lost {
			all = append(all, x.Error())
		}
		if f.Torn >= 0 && !o.reported[fileByte{f.File, f.Torn}] {
			fmt.Fprintf(o.errs, "%s: records may be missing or wrong from offset %d on, as after a power cut\n", f.File, f.To)
		}
	}
	for _, bad := range all {
		if !o.reported[fileByte{bad.File, bad.Offset}] {
			if err := o.damaged(bad); err != nil {
				return err
			}
		}
	}
	return nil
}

// noteMark notes, once for a directory, that the server has marked damage there. Records that
// differ from the other replicas' have right checksums.
func (o *dumpOptions) noteMark(dir string) {
	if o.asked[dir] {
		return
	}
	o.asked[dir] = true
	if marked, err := integrity.Marked(vfs.OS{}, dir); len(marked) > 0 || err != nil {
		fmt.Fprintf(o.errs, "%s: the server has marked records as damaged, so some may be wrong or missing: `chronik log verify` lists them\n", dir)
	}
}

func (o *dumpOptions) damaged(bad *segment.DamageError) error {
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

// recordLine gives bytes that are not UTF-8 as ops.Record does. Headers has only the last header of
// each name, as text; List has all of them unchanged.
type recordLine struct {
	Offset    int64             `json:"offset"`
	Timestamp int64             `json:"timestamp"`
	Key       *string           `json:"key"`
	KeyBytes  []byte            `json:"key_base64,omitempty"`
	Value     *string           `json:"value"`
	Bytes     []byte            `json:"value_base64,omitempty"`
	Headers   map[string]string `json:"headers,omitempty"`
	List      []ops.Header      `json:"header_list,omitempty"`
}

func newRecordLine(offset int64, r record.Record) recordLine {
	whole, byName := kgo.Record{Key: r.Key, Value: r.Value}, map[string]string{}
	for _, x := range r.Headers {
		whole.Headers = append(whole.Headers, kgo.RecordHeader{Key: string(x.Key), Value: x.Value})
		byName[string(x.Key)] = string(x.Value)
	}
	j := ops.NewRecord(&whole)
	return recordLine{offset, r.Timestamp, j.Key, j.KeyBytes, j.Value, j.Bytes, byName, j.Headers}
}

// maxDecompressed bounds the size of a batch's records, in bytes. No broker accepts as much.
const maxDecompressed = 1 << 30

func (o *dumpOptions) segment(name string) error {
	o.noteMark(filepath.Dir(name))
	flushed := int64(0)
	// A file that was copied to another directory has no recovery point either, and is searched.
	if dir, err := filepath.Abs(filepath.Dir(name)); err == nil && isGeneration(filepath.Base(dir)) && !segment.EverFlushed(vfs.OS{}, dir) {
		flushed = segment.NeverFlushed
	}
	partition := filepath.Dir(name)
	if isGeneration(filepath.Base(partition)) {
		partition = filepath.Dir(partition)
	}
	return segment.ScanFile(vfs.OS{}, name, -1, math.MaxInt64, flushed, nil, func(h record.Header, b []byte, pos int64, bad *segment.DamageError) error {
		if bad != nil {
			o.reported[fileByte{bad.File, bad.Offset}] = true
			if err := o.damaged(bad); err != nil || b == nil {
				return err
			}
		}
		if h.LastOffset() < o.from {
			return nil
		}
		if bad == nil {
			if h.BaseOffset < o.next[partition] && o.most > 0 {
				fmt.Fprintf(o.errs, "%s: the offsets go back to %d, so records may be printed twice\n", name, h.BaseOffset)
			}
			o.next[partition] = h.LastOffset() + 1
		}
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
			return o.line(fmt.Sprintf("%d  %s  key %s  value %s", l.Offset, when(l.Timestamp), quoted(r.Key), quoted(r.Value)), l)
		})
		if errors.Is(err, record.ErrInvalid) || errors.Is(err, record.ErrCorrupt) || errors.Is(err, record.ErrTooLarge) {
			return o.line(fmt.Sprintf("UNREADABLE  records of offsets %d-%d, as their producer sent them: %v", h.BaseOffset, h.LastOffset(), err),
				unreadableLine{h.BaseOffset, h.LastOffset(), err.Error()})
		}
		return err
	})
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
	other := func(file string) bool { return only != "" && filepath.Base(file) != filepath.Base(only) }
	err := wal.Scan(vfs.OS{}, dir, func(r wal.Record) error {
		if other(r.File) || r.Index != 0 && int64(r.Index) < o.from {
			return nil
		}
		l := walLine{r.File, r.Offset, r.Kind.String(), r.Group, r.Seq, r.Index, r.Term, r.Bytes, r.Bad}
		s := fmt.Sprintf("%s:%d  %s  group %d number %d  index %d term %d  %d bytes", filepath.Base(l.File), l.Byte, l.Kind, l.Group, l.Number, l.Index, l.Term, l.Size)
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

var errDamage = errors.New("damage was found: see the lines above, and docs/damage.md for the remedy")
