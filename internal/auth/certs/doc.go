// Package certs loads, verifies and issues a cluster's TLS certificates.
//
// A node finds three files in its certificate directory (--certs-dir), all in PEM:
//
//	ca.crt    the CAs that the node trusts; during a CA rotation there are two
//	node.crt  the node's own certificate, followed by intermediate ones if there are any
//	node.key  its private key
//
// Only other nodes require that a CA in ca.crt has issued node.crt. For client connections, the two files are
// independent (see Use).
//
// A Store reads the files, and reloads them when they change. Every handshake uses the Store's current certificates, so
// a replaced certificate needs no restart.
//
// A node's certificate has the node's id as a URI name (nodeURI). mTLS identifies peers by it,
// regardless of their addresses. A client's certificate has no such name and so can't authenticate as a
// peer, although the same CA has issued it.
package certs
