package controller

import (
	"bytes"
	"cmp"
	"encoding/binary"
	"encoding/json"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"
	"uuid"

	"google.golang.org/protobuf/proto"

	"github.com/chronik-go/chronik/internal/base/uuids"
	"github.com/chronik-go/chronik/internal/cluster/controller/controllerpb"
	"github.com/chronik-go/chronik/internal/cluster/metadata"
)

// Everything that goes to disk or to another node is a frame: 4 bytes that identify it, of which
// the last is the version of the format, the CRC-32C of the rest in big-endian order, and a
// protobuf message.
const (
	magicBatch = "CMB\x01"
	magicImage = "CMI\x01"
	// magicSecuredImage begins an image with users or ACLs. Nodes that do not support users and ACLs would drop them,
	// so they must reject the image.
	magicSecuredImage = "CMI\x02"
	magicCall         = "CMC\x01"
)

const (
	versionOffset    = 3 // of the last byte of the magic
	crcOffset        = 4
	frameHeaderBytes = 8
)

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// encodeFrame encodes m as a frame that begins with magic.
func encodeFrame(magic string, m proto.Message) ([]byte, error) {
	options := proto.MarshalOptions{Deterministic: true}
	header := make([]byte, frameHeaderBytes, frameHeaderBytes+options.Size(m))
	copy(header, magic)

	frame, err := options.MarshalAppend(header, m)
	if err != nil {
		return nil, fmt.Errorf("encoding metadata: %w", err)
	}
	putCRC(frame)
	return frame, nil
}

// decodeFrame verifies a frame and decodes it into m. what names the kind of frame in errors.
func decodeFrame(magic, what string, frame []byte, m proto.Message) error {
	switch {
	case len(frame) < frameHeaderBytes:
		return &CorruptError{What: what, Reason: fmt.Sprintf("%d bytes are too few", len(frame))}
	case string(frame[:versionOffset]) != magic[:versionOffset]:
		return &CorruptError{What: what, Reason: fmt.Sprintf("begins with %q", frame[:crcOffset])}
	case frame[versionOffset] != magic[versionOffset]:
		reason := fmt.Sprintf("format %d, this version reads %d: it was written by another version of Chronik",
			frame[versionOffset], magic[versionOffset])
		return &CorruptError{What: what, Reason: reason}
	}

	message := frame[frameHeaderBytes:]
	if binary.BigEndian.Uint32(frame[crcOffset:]) != crc32.Checksum(message, castagnoli) {
		return &CorruptError{What: what, Reason: "checksum mismatch"}
	}
	if err := proto.Unmarshal(message, m); err != nil {
		return &CorruptError{What: what, Reason: "not readable", Err: err}
	}
	return nil
}

// EncodeImage encodes an image for snapshots and checkpoints. Equal images give equal bytes.
func EncodeImage(img *metadata.Image) ([]byte, error) {
	out := &controllerpb.Image{
		ClusterId:      img.ClusterID,
		Index:          img.Index,
		Incarnation:    img.Incarnation,
		Ancestors:      img.Ancestors,
		SchemaFloor:    img.SchemaFloor,
		BucketClaimed:  img.Bucket.Claimed,
		Restored:       img.Bucket.Restored,
		EarlierGroups:  img.Bucket.EarlierGroups,
		NextGroup:      img.NextGroup,
		NextReplica:    img.NextReplica,
		NextProducerId: img.NextProducerID,
		MinVersion:     img.MinVersion,
		Nodes:          nodesProto(img.Nodes),
		Policies:       policiesJSON(img.Policies),
	}

	dirs := dirTable{at: map[uuid.UUID]uint32{}}
	for _, name := range slices.Sorted(img.Topics.Keys()) {
		out.Topics = append(out.Topics, topicProto(img.Topics.At(name), &dirs))
	}
	out.Dirs = dirs.list

	for _, group := range slices.Sorted(img.GroupConfigs.Keys()) {
		configs := configsProto(img.GroupConfigs.At(group))
		out.Groups = append(out.Groups, &controllerpb.Image_GroupConfigs{Group: group, Configs: configs})
	}
	for _, node := range slices.Sorted(maps.Keys(img.BrokerConfigs)) {
		configs := configsProto(img.BrokerConfigs[node])
		out.Brokers = append(out.Brokers, &controllerpb.Image_BrokerConfigs{Node: node, Configs: configs})
	}

	for _, r := range img.Requests {
		out.Requests = append(out.Requests, &controllerpb.Image_Request{Id: r.ID[:], Done: r.Done})
	}
	for _, dir := range img.Retired {
		out.Retired = append(out.Retired, dir[:])
	}
	if len(img.Links) > 0 {
		out.Links = encodeJSON(&img.Links)
	}
	if len(img.Revocations) > 0 {
		out.Revocations = encodeJSON(&img.Revocations)
	}

	if !img.Secured() {
		return encodeFrame(magicImage, out)
	}
	securityProto(img, out)
	return encodeFrame(magicSecuredImage, out)
}

// dirTable numbers data directories in order of first use, so that the 16 bytes of a directory's id
// are written once, and not for each replica.
type dirTable struct {
	at   map[uuid.UUID]uint32
	list [][]byte
}

func (d *dirTable) index(dir uuid.UUID) uint32 {
	i, ok := d.at[dir]
	if !ok {
		i = uint32(len(d.list))
		d.at[dir] = i
		d.list = append(d.list, dir[:])
	}
	return i
}

func topicProto(t *metadata.Topic, dirs *dirTable) *controllerpb.Image_Topic {
	out := &controllerpb.Image_Topic{
		Name:       t.Name,
		Id:         t.ID[:],
		Internal:   t.Internal,
		Configs:    configsProto(t.Configs),
		Origin:     originProto(t.Origin),
		Mirror:     encodeJSON(t.Mirror),
		Partitions: make([]*controllerpb.Image_Partition, len(t.Partitions)),
	}
	for i, p := range t.Partitions {
		out.Partitions[i] = partitionProto(p, dirs)
	}
	return out
}

// partitionProto encodes a partition. Its replicas are stored as parallel lists, and those that a change is adding
// come last. The list of log ids is left out unless a replica has a log id of its own.
func partitionProto(p *metadata.Partition, dirs *dirTable) *controllerpb.Image_Partition {
	out := &controllerpb.Image_Partition{
		Group:       p.Group,
		Founders:    p.Founders,
		Recovery:    recoveryProto(p.Recovery),
		Wanted:      p.Wanted,
		Provisional: p.Provisional,
	}

	hasLogIDs := false
	for _, r := range p.All() {
		out.Replicas = append(out.Replicas, r.ID)
		out.Nodes = append(out.Nodes, r.Node)
		out.Dirs = append(out.Dirs, dirs.index(r.Dir))
		out.Logs = append(out.Logs, r.Log)
		if r.Log != 0 {
			hasLogIDs = true
		}
	}
	if !hasLogIDs {
		out.Logs = nil
	}

	if change := p.Change; change != nil {
		out.Adding = int32(len(change.Adding))
		out.Target = change.Target
		out.Lost = change.Lost
		out.Number = change.Number
	}
	return out
}

// DecodeImage reads an image that EncodeImage has written. The error is a *CorruptError.
func DecodeImage(b []byte) (*metadata.Image, error) {
	var in controllerpb.Image
	magic := magicImage
	if bytes.HasPrefix(b, []byte(magicSecuredImage)) {
		magic = magicSecuredImage
	}
	if err := decodeFrame(magic, "image", b, &in); err != nil {
		return nil, err
	}

	img, err := imageFromProto(&in)
	if err != nil {
		return nil, &CorruptError{What: "image", Index: in.Index, Reason: "inconsistent", Err: err}
	}
	return img, nil
}

func imageFromProto(in *controllerpb.Image) (*metadata.Image, error) {
	img := metadata.Empty()
	img.ClusterID = in.ClusterId
	img.Index = in.Index
	img.Bucket = metadata.Bucket{Claimed: in.BucketClaimed, Restored: in.Restored, EarlierGroups: in.EarlierGroups}
	img.NextGroup = in.NextGroup
	img.NextReplica = in.NextReplica
	img.NextProducerID = in.NextProducerId
	img.MinVersion = in.MinVersion
	img.Incarnation = in.Incarnation
	img.SchemaFloor = in.SchemaFloor
	img.Ancestors = in.Ancestors
	if img.NextGroup <= metadata.MetadataGroup || img.NextReplica == 0 || img.NextProducerID < 0 {
		return nil, fmt.Errorf("next ids %d, %d, %d", img.NextGroup, img.NextReplica, img.NextProducerID)
	}

	for _, pn := range in.Nodes {
		n, err := nodeFromProto(pn)
		if err != nil {
			return nil, err
		}
		if img.Nodes[n.ID] != nil || n.MetadataReplica >= img.NextReplica {
			return nil, fmt.Errorf("node %d twice, or with metadata replica %d of %d", n.ID, n.MetadataReplica, img.NextReplica)
		}
		img.Nodes[n.ID] = n
	}

	dirs := make([]uuid.UUID, len(in.Dirs))
	for i, d := range in.Dirs {
		dir, err := uuids.FromBytes(d)
		if err != nil {
			return nil, fmt.Errorf("directory %d: %w", i, err)
		}
		dirs[i] = dir
	}

	for _, pb := range in.Brokers {
		if img.BrokerConfigs[pb.Node] != nil || len(pb.Configs) == 0 {
			return nil, fmt.Errorf("configuration of node %d twice or empty", pb.Node)
		}
		img.BrokerConfigs[pb.Node] = configsFromProto(pb.Configs)
	}

	for _, pr := range in.Requests {
		id, err := uuids.FromBytes(pr.Id)
		if err != nil {
			return nil, fmt.Errorf("request: %w", err)
		}
		img.Requests = append(img.Requests, metadata.RequestMark{ID: id, Done: pr.Done})
	}

	for _, raw := range in.Retired {
		dir, err := uuids.FromBytes(raw)
		if err != nil {
			return nil, fmt.Errorf("directory of a removed node: %w", err)
		}
		img.Retired = append(img.Retired, dir)
	}

	if err := securityFromProto(img, in); err != nil {
		return nil, err
	}
	if err := decodeJSON(in.Links, &img.Links); err != nil {
		return nil, err
	}
	if err := decodeJSON(in.Revocations, &img.Revocations); err != nil {
		return nil, err
	}
	if err := policiesFromProto(img, in); err != nil {
		return nil, err
	}
	return withGroupsAndTopics(img, in, dirs)
}

// withGroupsAndTopics returns a copy of img with the group configs and the topics of in. It adds them through a
// builder, which maintains the image's indexes. dirs is the decoded table of data directories.
func withGroupsAndTopics(img *metadata.Image, in *controllerpb.Image, dirs []uuid.UUID) (*metadata.Image, error) {
	b := metadata.NewBuilder(img)
	for _, pg := range in.Groups {
		if pg.Group == "" || b.GroupConfigs(pg.Group) != nil || len(pg.Configs) == 0 {
			return nil, fmt.Errorf("configuration of group %q twice or empty", pg.Group)
		}
		b.PutGroupConfigs(pg.Group, configsFromProto(pg.Configs))
	}

	raftGroups := map[uint64]bool{}
	for _, pt := range in.Topics {
		if err := putTopic(b, raftGroups, pt, dirs); err != nil {
			return nil, fmt.Errorf("topic %q: %w", pt.Name, err)
		}
	}
	return b.Build(), nil
}

// putTopic adds a topic to b. raftGroups is the set of Raft group ids that earlier topics use, and putTopic adds this
// topic's ids to it.
func putTopic(b *metadata.Builder, raftGroups map[uint64]bool, pt *controllerpb.Image_Topic, dirs []uuid.UUID) error {
	id, err := uuids.FromBytes(pt.Id)
	if err != nil {
		return err
	}
	if pt.Name == "" || id == uuid.Nil() || b.Topic(pt.Name) != nil || b.TopicByID(id) != nil || len(pt.Partitions) == 0 {
		return fmt.Errorf("no name or partitions, or its name or id %s is there twice", id)
	}

	t := &metadata.Topic{
		Name:       pt.Name,
		ID:         id,
		Internal:   pt.Internal,
		Configs:    configsFromProto(pt.Configs),
		Origin:     originFromProto(pt.Origin),
		Partitions: make([]*metadata.Partition, len(pt.Partitions)),
	}
	if err := decodeJSON(pt.Mirror, &t.Mirror); err != nil {
		return err
	}

	for i, pp := range pt.Partitions {
		if len(pp.Replicas) == 0 || len(pp.Nodes) != len(pp.Replicas) || len(pp.Dirs) != len(pp.Replicas) {
			return fmt.Errorf("partition %d has %d replicas on %d nodes in %d directories",
				i, len(pp.Replicas), len(pp.Nodes), len(pp.Dirs))
		}
		if raftGroups[pp.Group] || pp.Group <= metadata.MetadataGroup || pp.Group >= b.NextGroup() {
			return fmt.Errorf("partition %d has group %d, which is another's or not handed out", i, pp.Group)
		}

		p, err := partitionFromProto(b, pp, dirs)
		if err != nil {
			return fmt.Errorf("partition %d: %w", i, err)
		}
		p.Index = int32(i)
		t.Partitions[i] = p
		raftGroups[p.Group] = true
	}

	b.PutTopic(t)
	return nil
}

// partitionFromProto is the reverse of partitionProto. It checks the ids against those that b has allocated.
func partitionFromProto(b *metadata.Builder, pp *controllerpb.Image_Partition, dirs []uuid.UUID) (*metadata.Partition, error) {
	all := make([]metadata.Replica, len(pp.Replicas))
	for j := range all {
		if int(pp.Dirs[j]) >= len(dirs) || pp.Replicas[j] == 0 || pp.Replicas[j] >= b.NextReplica() {
			return nil, fmt.Errorf("replica %d in directory %d of %d", pp.Replicas[j], pp.Dirs[j], len(dirs))
		}
		all[j] = metadata.Replica{ID: pp.Replicas[j], Node: pp.Nodes[j], Dir: dirs[pp.Dirs[j]]}
	}

	if len(pp.Logs) != 0 && len(pp.Logs) != len(all) {
		return nil, fmt.Errorf("%d logs of %d replicas", len(pp.Logs), len(all))
	}
	for j, id := range pp.Logs {
		if id >= b.NextGroup() {
			return nil, fmt.Errorf("replica %d has log %d, which is not handed out", all[j].ID, id)
		}
		all[j].Log = id
	}

	p := &metadata.Partition{
		Group:       pp.Group,
		Replicas:    all,
		Founders:    pp.Founders,
		Recovery:    recoveryFromProto(pp.Recovery),
		Wanted:      pp.Wanted,
		Provisional: pp.Provisional,
	}
	if len(pp.Target) == 0 {
		if pp.Adding != 0 || len(pp.Lost) != 0 || pp.Number != 0 {
			return nil, fmt.Errorf("a change of replicas without a target")
		}
		return p, nil
	}

	// A change is in progress. The replicas that it adds are the last ones.
	original := len(all) - int(pp.Adding)
	if pp.Adding < 0 || original < 1 {
		return nil, fmt.Errorf("%d of %d replicas are being added", pp.Adding, len(all))
	}
	p.Replicas = slices.Clip(all[:original])
	p.Change = &metadata.Change{Adding: all[original:], Target: pp.Target, Lost: pp.Lost, Number: pp.Number}
	for _, id := range slices.Concat(pp.Target, pp.Lost) {
		if _, ok := p.Replica(id); !ok {
			return nil, fmt.Errorf("a change of replicas concerns %d, which is none of them", id)
		}
	}
	return p, nil
}

// nodesProto encodes nodes in order of id.
func nodesProto(nodes map[int32]*metadata.Node) (out []*controllerpb.Node) {
	for _, id := range slices.Sorted(maps.Keys(nodes)) {
		out = append(out, nodeProto(nodes[id]))
	}
	return out
}

func nodeProto(n *metadata.Node) *controllerpb.Node {
	return &controllerpb.Node{
		Id:              n.ID,
		Dir:             n.Dir[:],
		KafkaHost:       n.KafkaHost,
		KafkaPort:       n.KafkaPort,
		RaftAddr:        n.RaftAddr,
		Rack:            n.Rack,
		MetadataReplica: n.MetadataReplica,
		Voter:           n.Voter,
		Version:         n.Version,
		Endpoints:       endpointsProto(n.Endpoints),
	}
}

func nodeFromProto(n *controllerpb.Node) (*metadata.Node, error) {
	if n == nil {
		return nil, fmt.Errorf("node missing")
	}
	dir, err := uuids.FromBytes(n.Dir)
	if err != nil || dir == uuid.Nil() || n.Id < 0 {
		return nil, fmt.Errorf("node %d has data directory %x: %w", n.Id, n.Dir, cmp.Or(err, fmt.Errorf("not an identity")))
	}

	return &metadata.Node{
		ID:              n.Id,
		Dir:             dir,
		KafkaHost:       n.KafkaHost,
		KafkaPort:       n.KafkaPort,
		RaftAddr:        n.RaftAddr,
		Rack:            n.Rack,
		MetadataReplica: n.MetadataReplica,
		Voter:           n.Voter,
		Version:         n.Version,
		Endpoints:       endpointsFromProto(n.Endpoints),
	}, nil
}

func configsProto(m map[string]string) []*controllerpb.Config {
	if len(m) == 0 {
		return nil
	}
	out := make([]*controllerpb.Config, 0, len(m))
	for _, k := range slices.Sorted(maps.Keys(m)) {
		out = append(out, &controllerpb.Config{Name: k, Value: m[k]})
	}
	return out
}

// configsFromProto returns nil if there are no configs. If a name occurs twice, the last value
// counts.
func configsFromProto(in []*controllerpb.Config) map[string]string {
	if len(in) == 0 {
		return nil
	}
	m := make(map[string]string, len(in))
	for _, c := range in {
		m[c.Name] = c.Value
	}
	return m
}

// putCRC writes the checksum of a frame.
func putCRC(frame []byte) {
	binary.BigEndian.PutUint32(frame[crcOffset:], crc32.Checksum(frame[frameHeaderBytes:], castagnoli))
}

// encodeJSON encodes v as JSON, and returns no bytes for nil. Encoding can't fail, because v holds only strings and
// numbers.
func encodeJSON[T any](v *T) (text []byte) {
	if v != nil {
		text, _ = json.Marshal(v)
	}
	return text
}

// decodeJSON undoes encodeJSON.
func decodeJSON(text []byte, v any) error {
	if len(text) == 0 {
		return nil
	}
	return json.Unmarshal(text, v)
}
