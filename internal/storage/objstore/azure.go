package objstore

import (
	"cmp"
	"crypto/hmac"
	"crypto/sha256"
	"encoding/base64"
	"errors"
	"maps"
	"net/http"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"
)

// azure is the dialect of Azure Blob Storage, with an account's key or a shared access signature.
type azure struct {
	account, file string
	given         Credentials
}

// speakAzure configures r for Azure Blob Storage from the URL parameters q.
func (r *rest) speakAzure(container string, q url.Values, given Credentials) error {
	d := &azure{account: cmp.Or(q.Get("account"), os.Getenv("AZURE_STORAGE_ACCOUNT")), file: q.Get("credentials"), given: given}
	switch {
	case !bucketName.MatchString(d.account):
		return errors.New("name the storage account: azblob://container/prefix?account=NAME")
	case d.file == ofInstance:
		return errors.New("azblob: takes an account's key or a SAS token only, not credentials=instance")
	}
	r.dialect, r.base = d, cmp.Or(r.base, "https://"+d.account+".blob.core.windows.net/"+container)
	_, _, err := d.keys()
	return err
}

func (d *azure) keys() (key []byte, token string, err error) {
	c := d.given
	if c.AzureKey == "" && c.AzureSASToken == "" {
		get, err := variables(d.file, "")
		if err != nil {
			return nil, "", err
		}
		c = Credentials{AzureKey: get("AZURE_STORAGE_KEY"), AzureSASToken: get("AZURE_STORAGE_SAS_TOKEN")}
	}
	token = strings.TrimPrefix(c.AzureSASToken, "?")
	if key, err = base64.StdEncoding.DecodeString(c.AzureKey); err != nil || len(key)+len(token) == 0 {
		err = noKeys("AZURE_STORAGE_KEY (in base64) or AZURE_STORAGE_SAS_TOKEN", d.file)
	}
	return key, token, err
}

func (d *azure) describe(h http.Header, data []byte) {
	h.Set("X-Ms-Blob-Type", "BlockBlob")
	setMD5(h, data)
}

func (d *azure) paging(page string) url.Values {
	q := url.Values{"restype": {"container"}, "comp": {"list"}}
	if page != "" {
		q.Set("marker", page)
	}
	return q
}

// sign uses the scheme Shared Key, unless there is a token.
func (d *azure) sign(req *http.Request) error {
	key, token, err := d.keys()
	if err != nil {
		return err
	}
	h := req.Header
	h.Set("X-Ms-Date", time.Now().UTC().Format(http.TimeFormat))
	h.Set("X-Ms-Version", "2021-12-02")
	if token != "" {
		req.URL.RawQuery = strings.TrimPrefix(req.URL.RawQuery+"&"+token, "&")
		return nil
	}
	length := strings.TrimPrefix(strconv.FormatInt(req.ContentLength, 10), "0")
	// The empty lines stand for standard headers that no request here has.
	lines := []string{req.Method, "", "", length, h.Get("Content-MD5"), "", "", "", "", "", "", h.Get("Range")}
	for _, name := range slices.Sorted(maps.Keys(h)) {
		if strings.HasPrefix(name, "X-Ms-") {
			lines = append(lines, strings.ToLower(name)+":"+h.Get(name))
		}
	}
	lines = append(lines, "/"+d.account+req.URL.EscapedPath())
	q := req.URL.Query()
	for _, name := range slices.Sorted(maps.Keys(q)) {
		lines = append(lines, name+":"+q.Get(name))
	}
	mac := hmac.New(sha256.New, key)
	mac.Write([]byte(strings.Join(lines, "\n")))
	h.Set("Authorization", "SharedKey "+d.account+":"+base64.StdEncoding.EncodeToString(mac.Sum(nil)))
	return nil
}
