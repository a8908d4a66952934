package remote

import (
	"crypto/aes"
	"crypto/cipher"
	"crypto/rand"
	"maps"
	"slices"
)

// An object in the bucket is a series of sections. A section is the records of some batches, one after the other, sealed
// with AES-256-GCM: a random nonce, the ciphertext and the tag. Each object has a random key, which travels only in its
// announcements. So the bucket never has records that anybody could read, and nobody can change them there unnoticed.
const (
	keyBytes = 32
	// sealBytes is how much larger than its records a section is.
	sealBytes = 28
)

// section is the part of an object that one or more followers download.
type section struct {
	batches []*gathered
	// from and size are its position in the object, in bytes.
	from, size int64
	nodes      []int32
}

// layOut returns the sections for an object's batches, and their total size. Followers of the same batches share one. It
// leaves out each download that would cost more than it saves, and returns nothing if the upload would.
func layOut(batches []gathered, l *Limits) (sections []*section, size int64) {
	wanted := map[int32][]*gathered{}
	for i := range batches {
		for _, node := range batches[i].followers {
			wanted[node] = append(wanted[node], &batches[i])
		}
	}

	var saved int64
	for _, node := range slices.Sorted(maps.Keys(wanted)) {
		var bytes int64
		for _, b := range wanted[node] {
			bytes += int64(len(b.records))
		}
		if bytes <= l.DownloadCost {
			continue
		}
		saved += bytes - l.DownloadCost

		same := slices.IndexFunc(sections, func(s *section) bool { return slices.Equal(s.batches, wanted[node]) })
		if same >= 0 {
			sections[same].nodes = append(sections[same].nodes, node)
			continue
		}

		sections = append(sections, &section{batches: wanted[node], from: size, size: bytes + sealBytes, nodes: []int32{node}})
		size += bytes + sealBytes
	}

	if saved <= l.UploadCost {
		return nil, 0
	}
	return sections, size
}

// seal returns an object of size bytes with the sections, and its new key.
func seal(sections []*section, size int64) (data, key []byte, err error) {
	key = make([]byte, keyBytes)
	rand.Read(key) // It never fails.
	aead, err := newCipher(key)
	if err != nil {
		return nil, nil, err
	}

	data = make([]byte, 0, size)
	for _, s := range sections {
		plain := data[len(data):]
		for _, b := range s.batches {
			plain = append(plain, b.records...)
		}

		sealed := aead.Seal(plain[:0], nil, plain, nil) // This encrypts in place.
		data = data[:len(data)+len(sealed)]
	}
	return data, key, nil
}

// unseal returns the records of a downloaded section, in new memory.
func unseal(sealed, key []byte) ([]byte, error) {
	aead, err := newCipher(key)
	if err != nil {
		return nil, err
	}
	return aead.Open(nil, nil, sealed, nil)
}

func newCipher(key []byte) (cipher.AEAD, error) {
	block, err := aes.NewCipher(key)
	if err != nil {
		return nil, err
	}
	return cipher.NewGCMWithRandomNonce(block)
}
