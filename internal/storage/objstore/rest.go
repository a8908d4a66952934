package objstore

import (
	"cmp"
	"context"
	"crypto/tls"
	"encoding/xml"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/minio/minio-go/v7/pkg/s3utils"
)

// rest is a Store behind HTTP. The vendors' protocols differ only in a dialect.
type rest struct {
	client *http.Client
	base   string // the bucket's URL
	prefix string // empty, or with a slash at its end
	dialect
}

type dialect interface {
	// describe adds the headers of an upload, with a checksum that the store compares.
	describe(h http.Header, data []byte)
	// paging returns the parameters that ask for a page of a listing.
	paging(page string) url.Values
	// sign authorizes a request that is complete otherwise.
	sign(req *http.Request) error
}

// maxObject limits the size of a response body, in bytes.
const maxObject = 1 << 30

func newREST(trust *tls.Config, prefix string) *rest {
	return &rest{prefix: prefix, client: &http.Client{
		Transport: &http.Transport{
			Proxy: http.ProxyFromEnvironment, DialContext: (&net.Dialer{Timeout: 10 * time.Second}).DialContext, TLSHandshakeTimeout: 10 * time.Second,
			MaxIdleConnsPerHost: 32, IdleConnTimeout: 15 * time.Second, DisableCompression: true, TLSClientConfig: trust,
		},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}}
}

// Close ends the idle connections.
func (r *rest) Close() error {
	r.client.CloseIdleConnections()
	return nil
}

// path returns the escaped path of an object below the bucket's URL.
func (r *rest) path(key string) string { return s3utils.EncodePath("/" + r.prefix + key) }

// Put implements Store.
func (r *rest) Put(ctx context.Context, key string, data []byte) error {
	h := http.Header{}
	r.describe(h, data)
	_, err := r.do(ctx, http.MethodPut, r.path(key), h, data)
	return err
}

// Get implements Store.
func (r *rest) Get(ctx context.Context, key string, from, size int64) ([]byte, error) {
	h := http.Header{}
	if size != Whole {
		h.Set("Range", fmt.Sprintf("bytes=%d-%d", from, from+size-1))
	}
	return r.do(ctx, http.MethodGet, r.path(key), h, nil)
}

// Delete implements Store.
func (r *rest) Delete(ctx context.Context, key string) error {
	_, err := r.deleteAndCheck(ctx, key)
	return err
}

// deleteAndCheck implements DeleteAndCheck, with the headers of S3's versioning and of Azure's soft deletion.
func (r *rest) deleteAndCheck(ctx context.Context, key string) (kept bool, err error) {
	_, response, err := r.exchange(ctx, http.MethodDelete, r.path(key), http.Header{}, nil)
	if errors.Is(err, ErrMissing) {
		return false, nil
	}

	// With suspended versioning, the marker replaces the object's only version, which is called "null".
	versioned := response.Get("X-Amz-Delete-Marker") == "true" && response.Get("X-Amz-Version-Id") != "null"
	softDeleted := response.Get("X-Ms-Delete-Type-Permanent") == "false"
	return versioned || softDeleted, err
}

// List implements Store.
func (r *rest) List(ctx context.Context, folder, page string) (names []string, next string, err error) {
	q := r.paging(page)
	q.Set("prefix", r.prefix+folder)
	q.Set("delimiter", "/")
	body, err := r.do(ctx, http.MethodGet, "?"+q.Encode(), http.Header{}, nil)
	if err != nil {
		return nil, "", err
	}
	var got struct {
		XMLName                           xml.Name
		Keys                              []string `xml:"Contents>Key"`
		Prefixes                          []string `xml:"CommonPrefixes>Prefix"`
		Blobs                             []string `xml:"Blobs>Blob>Name"`
		BlobPrefixes                      []string `xml:"Blobs>BlobPrefix>Name"`
		NextContinuationToken, NextMarker string
		IsTruncated                       bool
	}
	err = xml.Unmarshal(body, &got)
	next = cmp.Or(got.NextContinuationToken, got.NextMarker)
	if kind := got.XMLName.Local; err != nil || kind != "ListBucketResult" && kind != "EnumerationResults" || got.IsTruncated && next == "" {
		return nil, "", fmt.Errorf("%s did not return a bucket listing: check the endpoint", r.base)
	}
	for _, key := range slices.Concat(got.Keys, got.Prefixes, got.Blobs, got.BlobPrefixes) {
		if name, ok := strings.CutPrefix(key, r.prefix+folder); ok && name != "" {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names, next, nil
}

// do sends one request, and returns the body of a successful answer.
func (r *rest) do(ctx context.Context, method, path string, h http.Header, data []byte) ([]byte, error) {
	body, _, err := r.exchange(ctx, method, path, h, data)
	return body, err
}

// exchange is like do, and also returns the headers of a successful answer.
func (r *rest) exchange(ctx context.Context, method, path string, h http.Header, data []byte) ([]byte, http.Header, error) {
	req, err := http.NewRequestWithContext(ctx, method, r.base+path, nil)
	if err != nil {
		return nil, nil, err
	}
	if req.Header = h; len(data) > 0 {
		body := &borrowedBody{data: data}
		defer body.Close()
		req.Body, req.ContentLength = body, int64(len(data))
	}
	if err := r.sign(req); err != nil {
		return nil, nil, err
	}
	resp, err := r.client.Do(req)
	if untrusted, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return nil, nil, fmt.Errorf("%s: %w: if a private CA has signed it, put ca=FILE into the URL", r.base, untrusted)
	}
	if err != nil {
		return nil, nil, fmt.Errorf("no answer from %s: %w", r.base, errors.Unwrap(err)) // The whole URL may have a token.
	}
	defer resp.Body.Close()
	if resp.StatusCode/100 != 2 {
		return nil, nil, explain(resp)
	}
	if resp.ContentLength < 0 || resp.ContentLength > maxObject {
		body, err := io.ReadAll(io.LimitReader(resp.Body, maxObject))
		return body, resp.Header, err
	}
	body := make([]byte, resp.ContentLength)
	_, err = io.ReadFull(resp.Body, body)
	return body, resp.Header, err
}

// borrowedBody is a request body that stops reading the caller's buffer at Close. The HTTP
// transport may keep reading after an early response, when the caller is already reusing the
// buffer.
type borrowedBody struct {
	mu   sync.Mutex
	data []byte
}

func (l *borrowedBody) Read(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if len(l.data) == 0 {
		return 0, io.EOF
	}
	n := copy(b, l.data)
	l.data = l.data[n:]
	return n, nil
}

func (l *borrowedBody) Close() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.data = nil
	return nil
}

// maxSkew is the clock skew above which a rejected request is attributed to skew. Stores allow 15
// minutes.
const maxSkew = 10 * time.Minute

// explain turns an unsuccessful response into an error with a suggested action.
func explain(resp *http.Response) error {
	var e struct{ Code, Message, Region string }
	_ = xml.NewDecoder(io.LimitReader(resp.Body, 64<<10)).Decode(&e) // The status is enough.
	message, _, _ := strings.Cut(withoutCredentials(e.Message, resp.Request.Header), "\n")
	said := strings.TrimSpace(fmt.Sprintf("%d %.60s %.200s", resp.StatusCode, cmp.Or(e.Code, http.StatusText(resp.StatusCode)), message))
	theirs, noDate := http.ParseTime(resp.Header.Get("Date"))
	suggestion := "check the URL"
	switch status := resp.StatusCode; {
	case e.Code == "NoSuchKey", e.Code == "BlobNotFound":
		return ErrMissing
	case status == http.StatusTooManyRequests, status == http.StatusServiceUnavailable, strings.Contains(e.Code, "Throttl"):
		return fmt.Errorf("%w (%s)", ErrBusy, said)
	case status == http.StatusInsufficientStorage, strings.Contains(e.Code, "Quota"):
		suggestion = "the bucket is full: enlarge it"
	case status >= 500, status == http.StatusRequestTimeout, e.Code == "RequestTimeout", e.Code == "BadDigest", e.Code == "Md5Mismatch":
		return fmt.Errorf("the store has failed (%s)", said)
	case e.Code == "ExpiredToken", e.Code == "InvalidToken":
		suggestion = "renew the credentials and their session token"
	case strings.HasPrefix(e.Code, "KMS."):
		suggestion = "check the KMS key: it must be enabled, and in the bucket's region"
	case status == http.StatusRequestedRangeNotSatisfiable:
		suggestion = "the object is shorter than it was written"
	case status == http.StatusNotFound:
		suggestion = "the bucket does not exist: create it, or check its name"
	case e.Code == "RequestTimeTooSkewed", noDate == nil && time.Since(theirs).Abs() > maxSkew:
		suggestion = "this machine's clock differs from the store's: set it"
	case status == http.StatusMovedPermanently, e.Code == "AuthorizationHeaderMalformed":
		suggestion = fmt.Sprintf("the region is wrong: put region=%.40s into the URL", cmp.Or(e.Region, resp.Header.Get("X-Amz-Bucket-Region"), "REGION"))
	case status == http.StatusForbidden, status == http.StatusUnauthorized:
		suggestion = "check the credentials, and their permissions to get, put, delete and list below the prefix"
		if e.Code == "AccessDenied" && resp.Request.Method == http.MethodPut {
			suggestion += "; if an S3 bucket's policy requires encryption, put sse=AES256 or sse=aws:kms into the URL"
		}
	}
	return fmt.Errorf("%w (%s): %s", ErrRefused, said, suggestion)
}

// accessKeyID finds the access key id in an Authorization header of S3.
var accessKeyID = regexp.MustCompile(`Credential=(.+)/\d{8}/`)

// withoutCredentials removes a request's access key id and session token from the store's message, which reaches the log and
// the status. An id that the store does not know may be the secret key, if the operator has swapped the two.
func withoutCredentials(message string, sent http.Header) string {
	if token := sent.Get("X-Amz-Security-Token"); token != "" {
		message = strings.ReplaceAll(message, token, "REDACTED")
	}
	if m := accessKeyID.FindStringSubmatch(sent.Get("Authorization")); m != nil {
		message = strings.ReplaceAll(message, m[1], "REDACTED")
	}
	return message
}
