// Package bootstrap forms a cluster or joins one. It stores the identity of the node's data directory, and ensures
// that the nodes in --peers, the founders, bootstrap a cluster exactly once (rules 5 and 6 of
// docs/internals/raft.md).
//
// Terms:
//   - A recovery rebuilds a cluster that has lost its metadata majority from the surviving nodes. The node that
//     starts the recovery invites the other survivors, which follow (join) it.
//   - An incarnation is a random number that identifies the cluster since its last recovery. It is 0 before any
//     recovery.
//   - A cluster's lineage lists the incarnations that it has replaced, and its current members.
//   - A node that a recovery has excluded is fenced: it stops and refuses to start, which prevents a split brain.
//   - A drill is a trial recovery on a copy of a member's disk, while the real cluster still runs.
//   - A mark is a random number that a node adds to its data directory at intervals, so that a start from an old copy
//     of the directory can be detected (marks.go).
package bootstrap

import (
	"cmp"
	"encoding/binary"
	"encoding/json"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"io/fs"
	"path/filepath"
	"slices"
	"strings"
	"uuid"

	"github.com/chronik-go/chronik/internal/base/uuids"
	"github.com/chronik-go/chronik/internal/base/vfs"
)

// FileName is the file in the data directory that holds its identity.
const FileName = "node.json"

// The subdirectories of a data directory.
const (
	WALName    = "wal"
	TopicsName = "topics"
)

// memberNames are the files and directories that exist only once the node belongs to a cluster.
var memberNames = []string{WALName, TopicsName, marksName}

// FormatVersion is the format of an Identity.
const FormatVersion = 1

// recoveredFormat replaces FormatVersion in the file of an identity with an incarnation. It keeps out the
// releases that would ignore the incarnation.
const recoveredFormat = 2

// maxIdentityBytes bounds how much of the file is read. It is enough for 1,000 founders.
const maxIdentityBytes = 1 << 20

var (
	// ErrForeignDir: the data directory belongs to another node, or was not written by Chronik.
	ErrForeignDir = errors.New("foreign data directory")
	// ErrNewerFormat: a newer release of Chronik wrote the data directory.
	ErrNewerFormat = errors.New("data directory of a newer format")
	// ErrDamaged: the identity can't be read, or names no cluster although there is data.
	ErrDamaged = errors.New("corrupt data directory")
)

// Founder is a node that formed the cluster, with its data directory at that time.
type Founder struct {
	Node int32     `json:"node"`
	Dir  uuid.UUID `json:"dir"`
}

// Identity says to which node and cluster a data directory belongs.
type Identity struct {
	Format int       `json:"format"`
	Dir    uuid.UUID `json:"dir"`
	Node   int32     `json:"node"`
	// ClusterID and Founders are set when the node becomes a member of a cluster, and never change
	// then. Founders are sorted by node id.
	ClusterID string    `json:"cluster,omitempty"`
	Founders  []Founder `json:"founders,omitempty"`
	// Incarnation is the random number that the cluster's last recovery assigned, or 0 if there was no recovery. A
	// joining node learns it from its peers.
	Incarnation uint64 `json:"incarnation,omitempty"`
	// Recovery is set on the node that bootstraps this incarnation, or has bootstrapped it.
	Recovery *Recovery `json:"recovery,omitempty"`
	// ExpectedIn is the id of a cluster whose nodes tried to connect to this node while its directory was empty. The
	// node must then not bootstrap a cluster alone.
	ExpectedIn string `json:"expected_in,omitempty"`
	// Fence is set once the node knows that a recovery has excluded it. It does not start then.
	Fence *Fence `json:"fence,omitempty"`
	// Drills lists the incarnations of the latest recovery drills that have invited this node. A recovery counts as a
	// drill if the node that started it was also still running in the old cluster. This node never joins these
	// incarnations.
	Drills []uint64 `json:"drills,omitempty"`
}

// identityFile is the content of the file: the identity, and a CRC-32C of its JSON (one line, with
// the fields in the order above). Without the checksum, a flipped bit could give the node the
// identity of another.
type identityFile struct {
	Identity json.RawMessage `json:"identity"`
	CRC      uint32          `json:"crc32c"`
}

// Member reports whether the node belongs to a cluster.
func (id Identity) Member() bool { return id.ClusterID != "" }

// Founding reports whether the node is one of those that formed its cluster.
func (id Identity) Founding() bool {
	return slices.Contains(id.Founders, Founder{Node: id.Node, Dir: id.Dir})
}

// CheckLog returns ErrForeignDir if cluster, the id in the write-ahead log's metadata, is another
// cluster's. That id is empty until a node that joins has received metadata.
func (id Identity) CheckLog(cluster string) error {
	if cluster == "" || cluster == id.ClusterID {
		return nil
	}
	return fmt.Errorf("%w: its log (wal) belongs to cluster %q, its %s to cluster %q: "+
		"put this node's own back, but never an older copy of the log",
		ErrForeignDir, cluster, FileName, id.ClusterID)
}

// dirVersion is the UUID version of the data directories that this release creates: 8, which RFC 9562 leaves to
// applications. Releases that map consumer groups to coordinator partitions by the earlier rule
// (coord.EarlierPartitionOf) create version 4, and keep and forward any other version unchanged.
const dirVersion = 8

// KafkaGroups reports whether the cluster maps consumer groups to partitions of __consumer_offsets as Kafka does
// (coord.PartitionOf). It does if releases that know this rule created the data directories of all founders. The
// founders never change and every node knows them, so all nodes agree, regardless of their releases.
func (id Identity) KafkaGroups() bool {
	ofEarlierRelease := func(f Founder) bool { return uuids.Version(f.Dir) != dirVersion }
	return len(id.Founders) > 0 && !slices.ContainsFunc(id.Founders, ofEarlierRelease)
}

// OpenOptions configure Open.
type OpenOptions struct {
	FS   vfs.FS
	Dir  string
	Node int32
	// Earlier is an alternative node id that the directory may have, because older releases derived it from the
	// same configuration. It is 0 if there is none.
	Earlier int32
	// Ignore lists files that may be in a new data directory, such as a lock file.
	Ignore []string
	// Rand is the source of the directory's UUID, usually crypto/rand.Reader.
	Rand io.Reader
}

// Open reads the identity of the data directory, or creates a durable one if the directory is empty. The caller holds
// the directory's lock. The error matches ErrForeignDir, ErrNewerFormat or ErrDamaged, or is the file system's; the
// directory is unchanged then.
//
// A process that was killed may have left an identity file whose directory entry is not durable. So the caller syncs
// the directory before a peer learns the identity. Opening the write-ahead log does that.
func Open(o OpenOptions) (*Identity, error) {
	name := filepath.Join(o.Dir, FileName)
	b, err := vfs.ReadFile(o.FS, name, maxIdentityBytes)
	if errors.Is(err, fs.ErrNotExist) {
		return create(o, name)
	}
	if err != nil {
		return nil, fmt.Errorf("data directory %s: %w", o.Dir, err)
	}
	id, err := decodeIdentity(b)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}

	hasEarlierID := o.Earlier != 0 && id.Node == o.Earlier
	if id.Node != o.Node && !hasEarlierID {
		return nil, fmt.Errorf("%w: %s belongs to node %d, this is node %d: use --node-id %d, or another --data-dir",
			ErrForeignDir, o.Dir, id.Node, o.Node, id.Node)
	}
	if !id.Member() {
		if err := checkNoMemberFiles(o); err != nil {
			return nil, err
		}
	}
	return id, nil
}

// checkNoMemberFiles returns ErrDamaged if the directory has any of memberNames. Nothing but the identity is written
// before a node belongs to a cluster.
func checkNoMemberFiles(o OpenOptions) error {
	names, err := Occupants(o)
	if err != nil {
		return err
	}

	names = slices.DeleteFunc(names, func(n string) bool { return !slices.Contains(memberNames, n) })
	if len(names) == 0 {
		return nil
	}
	return fmt.Errorf("%w: according to its %s, %s belongs to no cluster, but it is not empty (%s): restore "+
		"its %s, or use an empty --data-dir", ErrDamaged, FileName, o.Dir, listed(names), FileName)
}

// ReadIdentity returns the identity of a data directory, and changes nothing.
func ReadIdentity(fsys vfs.FS, dir string) (*Identity, error) {
	b, err := vfs.ReadFile(fsys, filepath.Join(dir, FileName), maxIdentityBytes)
	if err != nil {
		return nil, err
	}
	return decodeIdentity(b)
}

// Occupants lists the names, other than the identity's, that keep the directory from counting as
// empty. The error is the file system's.
func Occupants(o OpenOptions) ([]string, error) {
	names, err := o.FS.List(o.Dir)
	if err != nil {
		return nil, fmt.Errorf("data directory %s: %w", o.Dir, err)
	}
	ignore := append([]string{FileName, FileName + ".tmp"}, o.Ignore...)
	return slices.DeleteFunc(names, func(n string) bool { return vfs.Incidental(n) || slices.Contains(ignore, n) }), nil
}

// listed joins the first few names for a message.
func listed(names []string) string {
	const maxNames = 5
	if len(names) > maxNames {
		names = append(slices.Clone(names[:maxNames]), "…")
	}
	return strings.Join(names, ", ")
}

// create writes a new identity to the file name. The data directory must be empty, and is created if it is missing.
func create(o OpenOptions, name string) (*Identity, error) {
	names, err := Occupants(o)
	if errors.Is(err, fs.ErrNotExist) {
		if err := vfs.MkdirAllSync(o.FS, o.Dir); err != nil {
			return nil, fmt.Errorf("data directory %s: %w", o.Dir, err)
		}
	} else if err != nil {
		return nil, err
	}
	if len(names) > 0 {
		return nil, fmt.Errorf("%w: %s has no %s but is not empty (%s): use an empty --data-dir; "+
			"if this one held a node's data, put its %s back", ErrForeignDir, o.Dir, FileName, listed(names), FileName)
	}

	var dir uuid.UUID
	if _, err := io.ReadFull(o.Rand, dir[:]); err != nil {
		return nil, fmt.Errorf("random numbers: %w", err)
	}
	dir = uuids.WithVersion(dir, dirVersion)

	id := &Identity{Format: FormatVersion, Dir: dir, Node: o.Node}
	return id, write(o.FS, name, id)
}

// Save replaces the identity on disk. It is durable when Save returns; after a crash the directory
// has the old identity or the new one.
func (id *Identity) Save(fsys vfs.FS, dir string) error {
	return write(fsys, filepath.Join(dir, FileName), id)
}

func write(fsys vfs.FS, name string, id *Identity) error {
	b, err := encodeIdentity(id)
	if err != nil {
		return err
	}
	if err := vfs.WriteFileAtomic(fsys, name, b); err != nil {
		return fmt.Errorf("writing the node's identity: %w", err)
	}
	return nil
}

func encodeIdentity(id *Identity) ([]byte, error) {
	stored := *id
	if id.Incarnation != 0 {
		stored.Format = recoveredFormat
	}
	inner, err := json.Marshal(stored)
	if err != nil {
		return nil, fmt.Errorf("encoding the node's identity: %w", err)
	}

	// The file is not indented, because the checksum is over exactly these bytes.
	b, err := json.Marshal(identityFile{Identity: inner, CRC: checksum(inner)})
	if err != nil {
		return nil, fmt.Errorf("encoding the node's identity: %w", err)
	}
	return append(b, '\n'), nil
}

func decodeIdentity(b []byte) (*Identity, error) {
	const advice = "restore the file, or give the node an empty --data-dir"

	var f identityFile
	if err := json.Unmarshal(b, &f); err != nil {
		return nil, fmt.Errorf("%w: the node's identity can't be read (%w): %s", ErrDamaged, err, advice)
	}

	// Check the format first, because another format may have another checksum.
	var format struct {
		Format int `json:"format"`
	}
	if err := json.Unmarshal(f.Identity, &format); err == nil && format.Format > recoveredFormat {
		return nil, fmt.Errorf("%w: format %d, but this release reads formats up to %d: run the release that wrote "+
			"it, or a later one", ErrNewerFormat, format.Format, recoveredFormat)
	}

	id, err := f.verified()
	if err != nil {
		return nil, fmt.Errorf("%w: the node's identity can't be trusted (%w): %s", ErrDamaged, err, advice)
	}
	return id, nil
}

// verified returns the identity in the file, if it matches the checksum and is consistent.
func (f *identityFile) verified() (*Identity, error) {
	var id Identity
	if err := json.Unmarshal(f.Identity, &id); err != nil {
		return nil, err
	}
	if checksum(f.Identity) != f.CRC {
		return nil, errors.New("checksum mismatch")
	}

	if id.Format == recoveredFormat {
		id.Format = FormatVersion
	}
	if err := id.check(); err != nil {
		return nil, err
	}
	return &id, nil
}

// checksum returns the CRC-32C of b.
func checksum(b []byte) uint32 { return crc32.Checksum(b, crc32.MakeTable(crc32.Castagnoli)) }

func (id *Identity) check() error {
	switch {
	case id.Format != FormatVersion:
		return fmt.Errorf("format %d", id.Format)
	case id.Dir == uuid.Nil() || id.Node < 0:
		return fmt.Errorf("node %d in directory %s", id.Node, id.Dir)
	case id.ClusterID == "" && len(id.Founders) > 0:
		return errors.New("founders without a cluster")
	case id.ClusterID != "" && id.ClusterID != ClusterID(id.Founders):
		return fmt.Errorf("cluster id %q is not that of its founders", id.ClusterID)
	}
	return nil
}

// sorted returns a copy in order of node id.
func sorted(set []Founder) []Founder {
	s := slices.Clone(set)
	slices.SortFunc(s, func(a, b Founder) int { return cmp.Compare(a.Node, b.Node) })
	return s
}

// encodeSet encodes the founders. The cluster id is the hash of these bytes.
func encodeSet(set []Founder) []byte {
	b := []byte("chronik cluster\x00")
	for _, f := range sorted(set) {
		b = binary.BigEndian.AppendUint32(b, uint32(f.Node))
		b = append(b, f.Dir[:]...)
	}
	return b
}
