// Package crc computes the CRC-32C of concatenated byte ranges from the CRCs of the ranges, so that
// bytes with a known CRC need not be read again.
package crc

import "hash/crc32"

// one is the polynomial 1. In a CRC the highest bit is the coefficient of x⁰, and the lowest that
// of x³¹.
const one = 1 << 31

// powers has x^(8·j·256ⁱ) modulo the polynomial of CRC-32C, for each digit j at position i of a
// length in bytes.
var powers = func() (p [4][256]uint32) {
	step := uint32(one >> 8) // x⁸: one byte
	for i := range p {
		p[i][0] = one
		for j := 1; j < 256; j++ {
			p[i][j] = multiply(p[i][j-1], step)
		}
		step = multiply(p[i][255], step)
	}
	return p
}()

// Combine returns the CRC-32C of a followed by b, given the CRC-32C of each and b's length, n
// bytes, which must be below 4 GiB. It takes about as long as checksumming two kilobytes.
//
// With n zeros after a, the CRC of a would be multiplied by x^(8n), and CRCs are added by exclusive
// or. A CRC begins and ends with all bits inverted, which cancels out here. zlib's crc32_combine
// does the same for another polynomial.
func Combine(a, b uint32, n int) uint32 {
	for i := 0; n > 0; i++ {
		if j := n & 0xff; j != 0 {
			a = multiply(a, powers[i][j])
		}
		n >>= 8
	}
	return a ^ b
}

// multiply returns the product of two polynomials modulo that of CRC-32C.
func multiply(a, b uint32) (p uint32) {
	for range 32 {
		p ^= b & uint32(int32(a)>>31)
		a <<= 1
		b = b>>1 ^ crc32.Castagnoli&-(b&1)
	}
	return p
}
