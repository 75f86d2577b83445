package api_test

import (
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/api"
	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
)

func TestSDKSendsItsNamespaceOnlyToRoutesThatTakeOne(t *testing.T) {
	echo := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Has-Namespace", r.URL.Query().Get("ns"))
	}))
	defer echo.Close()
	client, err := clientsdk.New(clientsdk.Config{Endpoints: []string{echo.URL}, Namespace: "shop"})
	if err != nil {
		t.Fatal(err)
	}
	defer client.Close()
	fill := strings.NewReplacer("{id}", "a", "{msg}", "1", "{file}", "a", "{key}", "k", "{signal}", "0")
	for _, route := range api.Routes() {
		_, header, err := client.Do(t.Context(), route.Method, fill.Replace(route.Path), nil, nil, nil)
		if err != nil {
			t.Fatalf("%s %s: %v", route.Method, route.Path, err)
		}
		// Without ns, the list of ticket keys covers all namespaces, as that of tokens always does.
		want := slices.Contains(route.Query, "ns") && route.Path != wire.PathTicketKeys && route.Path != wire.PathTokens
		if got := header.Get("Has-Namespace") == "shop"; got != want {
			t.Errorf("%s %s: namespace sent: %t, want %t", route.Method, route.Path, got, want)
		}
	}
}
