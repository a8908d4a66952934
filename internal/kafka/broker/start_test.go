package broker

import (
	"bytes"
	"encoding/binary"
	"errors"
	"math"
	"reflect"
	"slices"
	"strings"
	"testing"
	"unicode/utf8"

	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/chronik-go/chronik/internal/config"
	"github.com/chronik-go/chronik/internal/kafka/proxy"
	"github.com/chronik-go/chronik/internal/kafka/request"
	"github.com/chronik-go/chronik/internal/kafka/wire"
)

func TestApiVersionsAdvertisesTheRangeTable(t *testing.T) {
	n := newFleet(t, 1).nodes[1]
	c := n.dial(t)
	for v := int16(0); v <= 5; v++ {
		req := kmsg.NewPtrApiVersionsRequest()
		req.ClientSoftwareName, req.ClientSoftwareVersion = "test-client", "1.0"
		resp := ask[*kmsg.ApiVersionsResponse](c, v, req)
		if resp.ErrorCode != 0 || len(resp.ApiKeys) != len(slices.Collect(served())) {
			t.Fatalf("v%d: error %d, %d keys", v, resp.ErrorCode, len(resp.ApiKeys))
		}
		got := map[int16][2]int16{}
		for _, k := range resp.ApiKeys {
			got[k.ApiKey] = [2]int16{k.MinVersion, k.MaxVersion}
		}
		for key, want := range map[int16][2]int16{
			0: {0, 13}, 1: {4, 18}, 2: {1, 11}, 3: {0, 13}, 10: {0, 6}, 18: {0, 5}, 22: {0, 5}, 23: {2, 4},
			19: {2, 7}, 20: {1, 6}, 21: {0, 2}, 32: {1, 4}, 33: {0, 2}, 37: {0, 3}, 44: {0, 1}, 60: {0, 2}, 75: {0, 0},
		} {
			if got[key] != want {
				t.Errorf("v%d: key %d: %v, want %v", v, key, got[key], want)
			}
		}
		if v >= 3 && resp.FinalizedFeaturesEpoch < 0 {
			t.Errorf("v%d: finalized features epoch %d is ignored by clients", v, resp.FinalizedFeaturesEpoch)
		}
	}
}

// Consoles and kcl show only what the cluster's version has, and guess that from the APIs, from a
// config or from a feature.
func TestToolsTakeTheClusterForARecentKafka(t *testing.T) {
	c := newFleet(t, 1).nodes[1].dial(t)
	req := kmsg.NewPtrApiVersionsRequest()
	req.ClientSoftwareName, req.ClientSoftwareVersion = "test-client", "1.0"
	resp := ask[*kmsg.ApiVersionsResponse](c, 4, req)
	if got := kversion.FromApiVersionsResponse(resp).VersionGuess(); got != "at least v3.9" {
		t.Errorf("by its APIs the cluster is a Kafka %s", got)
	}
	// The guess is "v4.4" only with all APIs of that release. No served API holds it back.
	for _, k := range resp.ApiKeys {
		if want, _ := kversion.V4_4_0().LookupMaxKeyVersion(k.ApiKey); k.MaxVersion != want {
			t.Errorf("%s ends at version %d, and in Kafka 4.4 at %d", request.APIName(k.ApiKey), k.MaxVersion, want)
		}
	}
	if !slices.ContainsFunc(resp.FinalizedFeatures, func(f kmsg.ApiVersionsResponseFinalizedFeature) bool { return f.Name == "metadata.version" }) {
		t.Error("the feature metadata.version is missing")
	}
	if d, ok := config.Brokers.Lookup("inter.broker.protocol.version"); !ok || d.Internal || d.Default != "4.4" {
		t.Errorf("inter.broker.protocol.version: %+v", d)
	}
}

func TestARequestThatIsNotServedSaysWhatToDo(t *testing.T) {
	id := []byte{0, 3, 'o', 'l', 'd'}
	_, malformed := walkRequest(0, 3, id)
	for want, err := range map[string]error{
		`Produce (API key 0, version 3) of client "old"`: malformed,
		`client "old" asks for version 2 of Produce`:     notServed(0, 2, id),
		"update the client's library":                    notServed(0, 2, id),
		"versions 3 to 13":                               notServed(0, 99, id),
		"which this server does not have":                notServed(127, 0, id),
		`client ""`:                                      notServed(-1, 0, nil),
	} {
		if !errors.Is(err, errRequest) || !strings.Contains(err.Error(), want) {
			t.Errorf("%v, want %s", err, want)
		}
	}
}

func TestNothingIsAdvertisedBeyondWhatTheCodecReleases(t *testing.T) {
	for a := range served() {
		req := kmsg.RequestForKey(a.key)
		if req == nil || a.max > req.MaxVersion() || a.min > a.max || a.advertiseFromZero && a.key != 0 {
			t.Errorf("%+v", a)
		}
		if a.request == nil {
			t.Errorf("API %d has no shape: run go generate ./internal/kafka/broker", a.key)
		}
		if (a.handle != nil) != (a.start == nil || a.forwarded) {
			t.Errorf("API %d: it needs handle or start, and both only if other nodes ask for it", a.key)
		}
	}
}

func TestUnknownApiVersionsVersionGetsV0AndOneKey(t *testing.T) {
	c := newFleet(t, 1).nodes[1].dial(t)
	for _, version := range []int16{6, 99, -1, 32767} {
		// The rest of the header can't be read, because its version is unknown.
		frame := binary.BigEndian.AppendUint32(nil, 8+3)
		frame = binary.BigEndian.AppendUint16(frame, 18)
		frame = binary.BigEndian.AppendUint16(frame, uint16(version))
		frame = binary.BigEndian.AppendUint32(frame, 77)
		frame = append(frame, 0xff, 0xfe, 0xfd)
		if _, err := c.nc.Write(frame); err != nil {
			t.Fatal(err)
		}
		corr, body, err := c.frame()
		want := []byte{0, 35, 0, 0, 0, 1, 0, 18, 0, 0, 0, 5}
		if err != nil || corr != 77 || !bytes.Equal(body, want) {
			t.Fatalf("version %d: %d %x %v, want %x", version, corr, body, err, want)
		}
	}
	// The connection stays open.
	ask[*kmsg.ApiVersionsResponse](c, 0, kmsg.NewPtrApiVersionsRequest())
}

func TestApiVersionsFeaturesWithMinimumZeroFromV4(t *testing.T) {
	was := features
	t.Cleanup(func() { features = was }) // runs after the brokers have stopped
	features = []feature{{"zero.version", 0, 1}, {"one.version", 1, 2}}
	c := newFleet(t, 1).nodes[1].dial(t)
	for v, want := range map[int16][]string{3: {"one.version"}, 4: {"zero.version", "one.version"}} {
		req := kmsg.NewPtrApiVersionsRequest()
		req.ClientSoftwareName, req.ClientSoftwareVersion = "a", "1"
		var got []string
		for _, f := range ask[*kmsg.ApiVersionsResponse](c, v, req).SupportedFeatures {
			got = append(got, f.Name)
		}
		if !slices.Equal(got, want) {
			t.Errorf("v%d: %v, want %v", v, got, want)
		}
	}
}

func TestApiVersionsRefusesBadSoftwareNames(t *testing.T) {
	c := newFleet(t, 1).nodes[1].dial(t)
	for name, code := range map[string]int16{"": 42, "-a": 42, "a b": 42, "apache-kafka-java": 0} {
		req := kmsg.NewPtrApiVersionsRequest()
		req.ClientSoftwareName, req.ClientSoftwareVersion = name, "4.3.1"
		if got := ask[*kmsg.ApiVersionsResponse](c, 3, req).ErrorCode; got != code {
			t.Errorf("%q: %d, want %d", name, got, code)
		}
	}
}

// A client that expects another node, or another cluster, begins again at its bootstrap servers
// (KIP-1242). In one-address mode any node is right.
func TestApiVersionsTellsClientsThatTheyAreWrong(t *testing.T) {
	n := newFleet(t, 2).nodes[1]
	cluster := ask[*kmsg.DescribeClusterResponse](n.dial(t), 0, kmsg.NewPtrDescribeClusterRequest()).ClusterID
	for _, tc := range []struct {
		cluster         *string
		node            int32
		direct, oneAddr int16
	}{
		{nil, -1, 0, 0},
		{&cluster, 1, 0, 0},
		{&cluster, 2, 129, 0},
		{kmsg.StringPtr("another"), 1, 129, 129},
		{nil, 1, 42, 42},
		{&cluster, -1, 42, 42},
	} {
		for listener, want := range map[string]int16{"PLAINTEXT": tc.direct, "one": tc.oneAddr} {
			req := kmsg.NewPtrApiVersionsRequest()
			req.ClientSoftwareName, req.ClientSoftwareVersion, req.ClusterID, req.NodeID = "a", "1", tc.cluster, tc.node
			resp := ask[*kmsg.ApiVersionsResponse](n.dial(t, listener), 5, req)
			if resp.ErrorCode != want || (len(resp.ApiKeys) == 0) != (want != 0) {
				t.Errorf("%s: %+v: error %d with %d keys, want %d", listener, tc, resp.ErrorCode, len(resp.ApiKeys), want)
			}
		}
	}
}

func TestUnsupportedKeyOrVersionClosesTheConnection(t *testing.T) {
	n := newFleet(t, 1).nodes[1]
	for _, kv := range [][2]int16{{3, 14}, {3, -1}, {0, 2}, {0, 14}, {1, 3}, {999, 0}, {-1, 0}, {11, 0}, {4, 0}} {
		c := n.dial(t)
		frame := binary.BigEndian.AppendUint32(nil, 10)
		frame = binary.BigEndian.AppendUint16(frame, uint16(kv[0]))
		frame = binary.BigEndian.AppendUint16(frame, uint16(kv[1]))
		frame = append(frame, 0, 0, 0, 1, 0xff, 0xff)
		c.nc.Write(frame)
		c.closed()
	}
}

// fill sets every field of a request, so that its bytes use every part of the shape.
func fill(v reflect.Value, depth int) {
	switch v.Kind() {
	case reflect.Pointer:
		v.Set(reflect.New(v.Type().Elem()))
		fill(v.Elem(), depth)
	case reflect.Struct:
		if v.Type() == reflect.TypeFor[kmsg.Tags]() {
			v.Addr().Interface().(*kmsg.Tags).Set(77, []byte("unknown"))
			return
		}
		for i := range v.NumField() {
			if v.Type().Field(i).Name != "Version" && v.Field(i).CanSet() {
				fill(v.Field(i), depth+1)
			}
		}
	case reflect.Slice:
		s := reflect.MakeSlice(v.Type(), 2, 2)
		for i := range 2 {
			fill(s.Index(i), depth+1)
		}
		v.Set(s)
	case reflect.Array:
		for i := range v.Len() {
			fill(v.Index(i), depth)
		}
	case reflect.String:
		v.SetString("text")
	case reflect.Bool:
		v.SetBool(true)
	case reflect.Int8, reflect.Int16, reflect.Int32, reflect.Int64:
		v.SetInt(3)
	case reflect.Uint8, reflect.Uint16:
		v.SetUint(5)
	}
}

// requestsOf returns an empty and a full request of each version that is served.
func requestsOf(a *api) []kmsg.Request {
	var out []kmsg.Request
	for v := a.min; v <= a.max; v++ {
		empty, full := kmsg.RequestForKey(a.key), kmsg.RequestForKey(a.key)
		fill(reflect.ValueOf(full).Elem(), 0)
		empty.SetVersion(v)
		full.SetVersion(v)
		out = append(out, empty, full)
	}
	return out
}

func TestShapesMatchTheCodec(t *testing.T) {
	for a := range served() {
		for _, req := range requestsOf(a) {
			body := req.AppendTo(nil)
			if rest, _, err := a.request.Walk(req.GetVersion(), req.IsFlexible(), body); err != nil || len(rest) != 0 {
				t.Errorf("%T v%d: %v, %d of %d bytes left", req, req.GetVersion(), err, len(rest), len(body))
			}
			for cut := range body {
				if _, _, err := a.request.Walk(req.GetVersion(), req.IsFlexible(), body[:cut]); err == nil {
					t.Errorf("%T v%d: %d of %d bytes passed for a whole request", req, req.GetVersion(), cut, len(body))
				}
			}
		}
	}
}

// answersOf returns an empty and a full answer of each version that a node may be asked for.
func answersOf(a *api) []kmsg.Response {
	var out []kmsg.Response
	for v := a.min; v <= a.max; v++ {
		empty, full := kmsg.ResponseForKey(a.key), kmsg.ResponseForKey(a.key)
		fill(reflect.ValueOf(full).Elem(), 0)
		empty.SetVersion(v)
		full.SetVersion(v)
		out = append(out, empty, full)
	}
	return out
}

func decodeAnswer(a *api, version int16, b []byte) (kmsg.Response, error) {
	resp := kmsg.ResponseForKey(a.key)
	resp.SetVersion(version)
	return resp, proxy.DecodeAnswer(resp, a.answer, b)
}

func TestAnswerShapesMatchTheCodec(t *testing.T) {
	for a := range served() {
		if a.answer == nil {
			continue
		}
		for _, resp := range answersOf(a) {
			body := resp.AppendTo(nil)
			if rest, _, err := a.answer.Walk(resp.GetVersion(), resp.IsFlexible(), body); err != nil || len(rest) != 0 {
				t.Errorf("%T v%d: %v, %d of %d bytes left", resp, resp.GetVersion(), err, len(rest), len(body))
			}
			for cut := range body {
				if _, err := decodeAnswer(a, resp.GetVersion(), body[:cut]); err == nil {
					t.Errorf("%T v%d: %d of %d bytes passed for a whole answer", resp, resp.GetVersion(), cut, len(body))
				}
			}
		}
	}
}

// allocations returns how many allocations a call of f makes. It is the least of several
// measurements, because each also counts those of other goroutines.
func allocations(f func()) float64 {
	least := math.Inf(1)
	for range 5 {
		least = min(least, testing.AllocsPerRun(1, f))
	}
	return least
}

// An answer of another node that claims too many elements allocates nothing for them.
func TestHostileAnswersCostNothing(t *testing.T) {
	big := append([]byte{0, 0, 0, 0, 0x3f, 0xff, 0xff, 0xff}, make([]byte, 8<<20)...)
	if allocs := allocations(func() {
		if _, err := decodeAnswer(apis[2], 4, big); err == nil {
			t.Error("passed")
		}
	}); allocs > 20 {
		t.Errorf("%v allocations", allocs)
	}
}

func TestHostileClaimsCostNothing(t *testing.T) {
	big := make([]byte, 4<<20) // as many bytes as the claims need
	claim := func(head ...byte) []byte { return append(head, big...) }
	for name, c := range map[string]struct {
		key, version int16
		body         []byte
	}{
		"metadata topics":          {3, 1, claim(0, 0x3f, 0xff, 0xff)},
		"produce topics":           {0, 7, claim(0xff, 0xff, 0, 1, 0, 0, 0, 0, 0, 0x3f, 0xff, 0xff)},
		"flexible topics":          {3, 12, claim(0xff, 0xff, 0xff, 0x01)},
		"tags by thousand million": {18, 3, []byte{2, 'a', 2, '1', 0xff, 0xff, 0xff, 0xff, 0x0f}},
		"nested tags in replica state": {1, 15, func() []byte {
			req := kmsg.NewPtrFetchRequest()
			req.SetVersion(15)
			b := req.AppendTo(nil)
			b = b[:len(b)-1]
			return append(append(b, 1, 1, 17), 0, 0, 0, 1, 0, 0, 0, 0, 0, 0, 0, 1, 0xff, 0xff, 0xff, 0xff, 0x0f)
		}()},
	} {
		req := kmsg.RequestForKey(c.key)
		req.SetVersion(c.version)
		allocs := allocations(func() {
			if _, _, err := apis[c.key].request.Walk(c.version, req.IsFlexible(), c.body); err == nil {
				t.Errorf("%s: passed", name)
			}
		})
		if allocs > 20 {
			t.Errorf("%s: %v allocations", name, allocs)
		}
	}
}

// Kafka's strings have at most 32,767 bytes, however their length is written. The records of
// consumer groups have two bytes for the length. A longer name would be read from them as a
// different one, and its end as the next fields.
func TestStringsAreAsLongAsKafkas(t *testing.T) {
	long := strings.Repeat("g", wire.MaxString)
	join := kmsg.NewPtrJoinGroupRequest()
	beat := kmsg.NewPtrConsumerGroupHeartbeatRequest()
	beat.SubscribedTopicRegex = &long
	fetch := kmsg.NewPtrFetchRequest()
	fetch.ClusterID = &long
	groups := kmsg.NewPtrDescribeGroupsRequest()
	for _, c := range []struct {
		req     kmsg.Request
		version int16
		set     func(s string)
	}{
		{join, 9, func(s string) { join.Group = s }}, {beat, 1, func(s string) { beat.SubscribedTopicRegex = &s }},
		{fetch, 13, func(s string) { fetch.ClusterID = &s }}, {groups, 6, func(s string) { groups.Groups = []string{"a", s} }},
	} {
		c.req.SetVersion(c.version)
		c.set(long)
		body := c.req.AppendTo(nil)
		shape := apis[c.req.Key()].request
		if _, _, err := shape.Walk(c.version, true, body); err != nil {
			t.Errorf("%T with the longest string: %v", c.req, err)
		}
		if _, _, err := shape.Walk(c.version, true, lengthened(body, long)); err == nil || !strings.Contains(err.Error(), "a string of more") {
			t.Errorf("%T with a longer string: %v", c.req, err)
		}
	}
}

// lengthened adds a byte to the compact string s in a request, which kmsg refuses to do for the longest string.
func lengthened(body []byte, s string) []byte {
	compact := func(s string) []byte { return append(binary.AppendUvarint(nil, uint64(len(s)+1)), s...) }
	tagged := func(s string) []byte {
		return append(binary.AppendUvarint(nil, uint64(len(compact(s)))), compact(s)...)
	}

	body = bytes.Replace(body, tagged(s), tagged(s+"g"), 1)
	return bytes.Replace(body, compact(s), compact(s+"g"), 1)
}

// The message of an error is a string too, and may contain text of the client.
func TestMessagesOfErrorsAreBounded(t *testing.T) {
	m := request.MessageOf(errors.New(strings.Repeat("é", wire.MaxString)))
	if len(*m) > wire.MaxString || !utf8.ValidString(*m) {
		t.Errorf("%d bytes", len(*m))
	}
}

func FuzzRequestDecode(f *testing.F) {
	for a := range served() {
		for _, req := range requestsOf(a) {
			rest := []byte{0xff, 0xff}
			if req.IsFlexible() {
				rest = append(rest, 0)
			}
			f.Add(a.key, req.GetVersion(), req.AppendTo(rest))
		}
	}
	f.Fuzz(func(t *testing.T, key, version int16, rest []byte) {
		if lookupAPI(key, version) == nil {
			t.Skip()
		}
		if r, err := walkRequest(key, version, rest); err == nil {
			_ = r.decode() // it must not panic, and its memory is bounded
		}
	})
}
