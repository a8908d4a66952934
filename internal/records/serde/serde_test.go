package serde

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"os"
	"strings"
	"testing"
)

func named(t testing.TB, name string) (f Format) {
	t.Helper()
	if err := f.Set(name); err != nil {
		t.Fatal(err)
	}
	return f
}

func unhex(t testing.TB, text string) []byte {
	t.Helper()
	b, err := hex.DecodeString(text)
	if err != nil {
		t.Fatal(err)
	}
	return b
}

// samples returns the lines that testdata/Samples.java has printed with Kafka 4.4.0: format, hex and text.
func samples(t testing.TB) (all [][]string) {
	t.Helper()
	file, err := os.ReadFile("testdata/samples.tsv")
	if err != nil || len(file) == 0 {
		t.Fatal("there are no samples:", err)
	}
	for line := range strings.Lines(string(file)) {
		all = append(all, strings.Fields(line))
	}
	return all
}

func TestFormatsAgreeWithKafkasSerializers(t *testing.T) {
	for _, sample := range samples(t) {
		f := named(t, sample[0])
		written := unhex(t, sample[1])
		if text, ok := f.Decode(written); !ok || string(text) != sample[2] {
			t.Errorf("%v is decoded as %s, %v", sample, text, ok)
		}
		b, err := f.Encode([]byte(sample[2]))
		if (err != nil) != (f.container != nil) || err == nil && !bytes.Equal(b, written) {
			t.Errorf("%v is encoded as %x, %v", sample, b, err)
		}
	}
}

func TestWhatDoesNotFitIsRejected(t *testing.T) {
	for _, c := range [][2]string{
		{"long", "00000001"}, {"Integer", ""}, {"boolean", "02"}, {"string", "ff"}, {"list:int", "00000000007fffffff"},
		{"list:string", "017fffffff"}, {"list:string", "01ffffffff"}, {"list:string", "010000000000"}, {"list:int", "007fffffff"},
		{"time-windowed:string", "616161616161616161"},
	} {
		if text, ok := named(t, c[0]).Decode(unhex(t, c[1])); ok || hex.EncodeToString(text) != c[1] {
			t.Errorf("%v is decoded as %q", c, text)
		}
	}
	for name, text := range map[string]string{"short": "32768", "long": "1.5", "float": "1e300", "boolean": "", "uuid": "7", "bytes": "x"} {
		if b, err := named(t, name).Encode([]byte(text)); err == nil {
			t.Errorf("%q is encoded as the %s %x", text, name, b)
		}
	}
}

func FuzzContainersDecodeToJSON(f *testing.F) {
	for _, sample := range samples(f) {
		f.Add(unhex(f, sample[1]))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		for _, format := range All() {
			for end := range min(len(b), 64) {
				if text, ok := format.Decode(b[:end+1]); ok && format.container != nil && !json.Valid(text) {
					t.Errorf("%s: %q", format, text)
				}
			}
		}
	})
}

func TestOnlyBinaryNumbersOfOneSizeAreGuessed(t *testing.T) {
	for values, want := range map[string]string{
		"0000000000001267 ffffffffffffffff": "long", "0000000000000000 3fb999999999999a": "double", "00001267 3dcccccd": "int",
		"3dcccccd": "float", "0007": "short", "00 01": "boolean", "616e6e61": "", "00000001 0001 0001": "", "000001": "", "": "",
	} {
		var g Guesser
		for value := range strings.FieldsSeq(values) {
			g.Observe(unhex(t, value))
		}
		if got := g.Guess(); got != want {
			t.Errorf("%s: %q, want %q", values, got, want)
		}
	}
}
