package spool

import (
	"bytes"
	"errors"
	"io"
	"math/rand/v2"
	"os"
	"syscall"
	"testing"
)

func roomyDisk(int64) error { return nil }

func TestRegionsKeepTheirBytesWhileOthersComeAndGo(t *testing.T) {
	dir := t.TempDir()
	s := New(Config{Dir: dir, MaxBytes: 1 << 20, CheckDisk: roomyDisk})
	random := rand.New(rand.NewPCG(1, 2))

	var regions [8]*Region
	var contents [8][]byte
	for step := range 2000 { // Together they are far larger than the file, so gaps must be used again.
		slot := random.IntN(len(regions))
		if regions[slot] != nil {
			got, err := io.ReadAll(regions[slot])
			if err != nil || !bytes.Equal(got, contents[slot]) {
				t.Fatalf("step %d: read %d of %d bytes, or wrong ones: %v", step, len(got), len(contents[slot]), err)
			}
			regions[slot].Close()
		}

		contents[slot] = bytes.Repeat([]byte{byte(step)}, 1+random.IntN(20_000))
		region, err := s.Store(contents[slot])
		if err != nil {
			t.Fatalf("step %d: %v", step, err)
		}
		regions[slot] = region
	}

	if names, _ := os.ReadDir(dir); len(names) > 0 {
		t.Errorf("the file has the name %s", names[0].Name())
	}
	for _, r := range regions {
		r.Close()
	}
	if err := regions[0].file.Close(); !errors.Is(err, os.ErrClosed) {
		t.Error("the file is still open")
	}
}

func TestRegionShowsNothingOfItsPredecessor(t *testing.T) {
	s := New(Config{Dir: t.TempDir(), MaxBytes: 100, CheckDisk: roomyDisk})
	secret, _ := s.Store([]byte("secret"))
	other, _ := s.Store([]byte("other"))
	defer other.Close()
	secret.Close()

	r, err := s.Reserve(len("secret"))
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	r.Write([]byte("ab"))
	if _, err := r.Write([]byte("too long")); err == nil {
		t.Error("a write has reached the next region")
	}
	if got, _ := io.ReadAll(r); string(got) != "ab" {
		t.Errorf("read %q", got)
	}
}

func TestSpoolIsFullAtItsLimitAndWithItsDisk(t *testing.T) {
	for name, s := range map[string]*Spool{
		"none":  nil,
		"limit": New(Config{Dir: t.TempDir(), MaxBytes: 9, CheckDisk: roomyDisk}),
		"disk":  New(Config{Dir: t.TempDir(), MaxBytes: 100, CheckDisk: func(int64) error { return syscall.ENOSPC }}),
	} {
		if _, err := s.Reserve(10); !errors.Is(err, ErrFull) {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func TestARegionReturnsNoCorruptByte(t *testing.T) {
	want := bytes.Repeat([]byte("records"), 2000)
	for _, at := range []int{0, blockBytes - 1, blockBytes, len(want) - 1} {
		s := New(Config{Dir: t.TempDir(), MaxBytes: 1 << 20, CheckDisk: roomyDisk})
		region, err := s.Store(want)
		if err != nil {
			t.Fatal(err)
		}
		if _, err := region.file.WriteAt([]byte{0}, int64(at)); err != nil {
			t.Fatal(err)
		}

		got, err := io.ReadAll(region)
		if !errors.Is(err, ErrCorrupt) || len(got) > at || !bytes.HasPrefix(want, got) {
			t.Errorf("byte %d: read %d bytes: %v", at, len(got), err)
		}
		region.Close()
	}
}

func TestARequestTakesRoomAsItArrives(t *testing.T) {
	want := bytes.Repeat([]byte("request"), 1<<18)
	for room, complete := range map[int64]bool{1 << 30: true, 1 << 20: false, firstBytes: false} {
		s := New(Config{Dir: t.TempDir(), MaxBytes: room, CheckDisk: roomyDisk})
		region, err := s.ReserveArriving(len(want), 0)
		if err != nil || s.Total() != firstBytes {
			t.Fatalf("an announcement takes %d bytes: %v", s.Total(), err)
		}

		client := bytes.NewReader(want)
		err = region.Receive(client, len(want), make([]byte, 10_000))
		if err != nil || (client.Len() == 0) != complete {
			t.Fatalf("with %d bytes of room, %d were not received: %v", room, client.Len(), err)
		}
		if got, err := io.ReadAll(io.MultiReader(region, client)); err != nil || !bytes.Equal(got, want) {
			t.Errorf("with %d bytes of room: %d bytes, or wrong ones: %v", room, len(got), err)
		}

		region.Close()
		if len(s.regions) > 0 {
			t.Errorf("regions are left: %v", s.regions)
		}
	}
}
