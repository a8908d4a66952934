package objstore

import (
	"cmp"
	"crypto/md5"
	"encoding/base64"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"net/http"
	"net/url"
	"os"
	"time"

	"github.com/minio/minio-go/v7/pkg/credentials"
	"github.com/minio/minio-go/v7/pkg/signer"
)

// s3 is the dialect of S3, and of Google's XML API with HMAC keys.
type s3 struct {
	region     string
	google     bool
	encryption http.Header // is added to uploads
	keys       func() (credentials.Value, error)
	bearer     string // Google's OAuth token, which replaces keys
}

// identityTimeout bounds a request for the credentials of an instance.
const identityTimeout = 10 * time.Second

// speakS3 configures r for the named bucket in S3 or Google Cloud Storage, from the URL parameters q.
func (r *rest) speakS3(name string, q url.Values, google bool, given Credentials) (err error) {
	d := &s3{google: google, region: cmp.Or(q.Get("region"), os.Getenv("AWS_REGION"), "us-east-1")}
	r.dialect = d
	switch {
	case google:
		d.region, r.base = "auto", cmp.Or(r.base, "https://storage.googleapis.com/"+name)
	case !bucketName.MatchString(d.region):
		return fmt.Errorf("%q is not a valid region", d.region)
	case r.base == "":
		if r.base, err = amazonURL(name, d.region, q.Get("addressing")); err != nil {
			return err
		}
	}
	if d.encryption, err = encryptionHeaders(q.Get("sse"), q.Get("sse-kms-key-id")); err != nil {
		return err
	}
	switch {
	case google && given.GoogleToken != "":
		d.bearer = given.GoogleToken
	case google && q.Get("credentials") == ofInstance:
		err = errors.New("gs: takes HMAC keys only, not credentials=instance")
	default:
		d.keys, err = AmazonKeys(given, q, d.region, r.client.Transport)
	}
	return err
}

// AmazonKeys returns a function that gets the current keys for Amazon's signatures. They are the given ones, or else
// those that the URL parameters credentials and profile in q select. Requests for an instance's keys use via.
func AmazonKeys(given Credentials, q url.Values, region string, via http.RoundTripper) (func() (credentials.Value, error), error) {
	switch source := q.Get("credentials"); {
	case (given.AccessKeyID == "") != (given.SecretAccessKey == ""):
		return nil, errors.New("an access key id and its secret access key must be given together")
	case given.AccessKeyID != "":
		keys := credentials.Value{AccessKeyID: given.AccessKeyID, SecretAccessKey: given.SecretAccessKey, SessionToken: given.SessionToken}
		return func() (credentials.Value, error) { return keys, nil }, nil
	case q.Has("profile") && (source == "" || source == ofInstance):
		return nil, errors.New("a profile needs credentials=FILE, with the path of a file such as .aws/credentials")
	case source != ofInstance:
		profile := cmp.Or(q.Get("profile"), os.Getenv("AWS_PROFILE"))
		keys := func() (credentials.Value, error) { return staticKeys(source, profile) }
		_, err := keys()
		return keys, err
	}
	identity := credentials.New(&credentials.IAM{
		Client: &http.Client{Transport: via, Timeout: identityTimeout},
		Region: region, Endpoint: os.Getenv("AWS_EC2_METADATA_SERVICE_ENDPOINT"),
	})
	return func() (credentials.Value, error) { return identity.GetWithContext(nil) }, nil
}

// encryptionHeaders returns the headers with which an upload asks for SSE-S3 or SSE-KMS. Other
// requests must not have them.
func encryptionHeaders(method, key string) (http.Header, error) {
	h := http.Header{}
	switch method {
	case "":
	case "AES256", "aws:kms":
		h.Set("X-Amz-Server-Side-Encryption", method)
	default:
		return nil, errors.New("sse must be AES256, for SSE-S3, or aws:kms, for SSE-KMS")
	}
	if key == "" {
		return h, nil
	}
	if method != "aws:kms" {
		return nil, errors.New("sse-kms-key-id needs sse=aws:kms")
	}
	h.Set("X-Amz-Server-Side-Encryption-Aws-Kms-Key-Id", key)
	return h, nil
}

func staticKeys(file, profile string) (v credentials.Value, err error) {
	get, err := variables(file, profile)
	if err != nil {
		return v, err
	}
	v.AccessKeyID, v.SecretAccessKey, v.SessionToken = get("AWS_ACCESS_KEY_ID"), get("AWS_SECRET_ACCESS_KEY"), get("AWS_SESSION_TOKEN")
	if v.AccessKeyID == "" || v.SecretAccessKey == "" {
		err = fmt.Errorf("%w; on AWS, credentials=instance takes the role of the machine or pod", noKeys("AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY", file))
	}
	return v, err
}

func (d *s3) describe(h http.Header, data []byte) {
	if d.google {
		setMD5(h, data)
		return
	}
	maps.Copy(h, d.encryption)
	sum := binary.BigEndian.AppendUint32(nil, crc32.Checksum(data, crc32.MakeTable(crc32.Castagnoli)))
	h.Set("X-Amz-Checksum-Crc32c", base64.StdEncoding.EncodeToString(sum))
}

func setMD5(h http.Header, data []byte) {
	sum := md5.Sum(data)
	h.Set("Content-MD5", base64.StdEncoding.EncodeToString(sum[:]))
}

func (d *s3) paging(page string) url.Values {
	q := url.Values{"list-type": {"2"}}
	if page != "" {
		q.Set("continuation-token", page)
	}
	return q
}

func (d *s3) sign(req *http.Request) error {
	if d.bearer != "" {
		req.Header.Set("Authorization", "Bearer "+d.bearer)
		return nil
	}
	v, err := d.keys()
	if err != nil {
		return fmt.Errorf("getting credentials: %w", err)
	}
	req.URL.Path = cmp.Or(req.URL.Path, "/")
	req.Header.Set("X-Amz-Content-Sha256", "UNSIGNED-PAYLOAD") // The signature covers the checksum.
	*req = *signer.SignV4(*req, v.AccessKeyID, v.SecretAccessKey, v.SessionToken, d.region)
	return nil
}
