package record

// Sum returns a 64-bit hash of a batch and its position in the log. It covers the base offset,
// length, leader epoch and CRC, which together determine every byte of an intact batch.
//
// To compare ranges of logs, add the checksums of their batches (mod 2⁶⁴). The total still depends
// on the order of the batches, because each checksum covers the offset. The checksum of a range is
// the difference of the running totals at its ends, regardless of the total's initial value.
func Sum(h Header) uint64 {
	x := mix(uint64(h.BaseOffset) + offsetSalt)
	x = mix(x ^ lengthAndCRC(h))
	return mix(x ^ epochAndMagic(h))
}

const offsetSalt = 0x9e3779b97f4a7c15

func lengthAndCRC(h Header) uint64 { return uint64(uint32(h.Length))<<32 ^ uint64(h.CRC) }

func epochAndMagic(h Header) uint64 { return uint64(uint32(h.LeaderEpoch))<<8 ^ uint64(uint8(h.Magic)) }

// mix is the finaliser of splitmix64 (Steele, Lea, Flood, "Fast splittable pseudorandom number
// generators", OOPSLA 2014).
func mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}
