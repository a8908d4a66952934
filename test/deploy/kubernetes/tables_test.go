package kubernetes

import (
	"net"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os"
	"strings"
	"testing"

	"github.com/chronik-go/chronik/internal/table/iceberg/icebergtest"
)

// offerCatalog serves a catalog at the plane's own address, where pods reach it, and saves it as lake.properties.
func (r *release) offerCatalog(lake *icebergtest.Server) {
	properties, err := os.ReadFile(lake.PropertiesFile())
	if err != nil {
		r.Fatal(err)
	}
	host, others, _ := strings.Cut(strings.TrimPrefix(string(properties), "uri=http://"), "\n")

	listener, err := net.Listen("tcp", "10.244.0.1:0")
	if err != nil {
		r.Fatal(err)
	}
	proxy := httptest.NewUnstartedServer(httputil.NewSingleHostReverseProxy(&url.URL{Scheme: "http", Host: host}))
	proxy.Listener.Close()
	proxy.Listener = listener
	proxy.Start()
	r.Cleanup(proxy.Close)

	r.file("lake.properties", "uri="+proxy.URL+"\ns3.endpoint="+proxy.URL+"\n"+others)
}

func TestTheChartWritesTables(t *testing.T) {
	r := newRelease(t)
	lake := icebergtest.New(t)
	r.offerCatalog(lake)

	r.must(r.manual("SASL authentication", 0) + r.manual("Iceberg tables", 0))
	r.file("values.yaml", r.manual("Iceberg tables", 1))
	r.must(install + "-f values.yaml --wait --timeout 9m --set nodes=1,admin.secretName=orders-admin,listeners.default.protocol=sasl_plaintext,settings.peer-tls=off")

	const chronik = "kubectl exec -i orders-chronik-1 -c chronik -- chronik "
	r.must(chronik + "topic create shop.orders --timeout 2m; echo one | " + chronik + "produce shop.orders --timeout 2m")
	r.eventually("kubectl logs deployment/orders-chronik-tables | grep 'committed 1 row'")
	if files := lake.Data("kafka.shop_orders"); len(files) != 1 {
		t.Errorf("the table has %d files", len(files))
	}
}
