package uuids

import (
	"testing"
	"uuid"
)

func TestDeriveGivesTheExampleOfRFC9562(t *testing.T) {
	dns := uuid.MustParse("6ba7b810-9dad-11d1-80b4-00c04fd430c8")

	id := Derive(dns, []byte("www.example.com"))

	if want := "2ed6657d-e927-568b-95e1-2665a8aea6a2"; id.String() != want || Version(id) != 5 {
		t.Errorf("got %s of version %d, want %s of version 5", id, Version(id), want)
	}
}

func TestFromBytesTakesOnlySixteenBytes(t *testing.T) {
	want := uuid.New()
	if got, err := FromBytes(want[:]); got != want || err != nil {
		t.Errorf("got %s, %v, want %s", got, err, want)
	}

	for _, size := range []int{0, 15, 17} {
		if _, err := FromBytes(make([]byte, size)); err == nil {
			t.Errorf("%d bytes were taken for a UUID", size)
		}
	}
}
