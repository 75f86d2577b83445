package mail

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/rollcall/rollcall/internal/cli/exit"
)

func TestDeleteRepeatsButEndsWhileMailKeepsComing(t *testing.T) {
	node := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		w.Header().Set("Content-Type", "application/json")
		fmt.Fprint(w, `{"deleted":5000,"remaining":7000,"revision":1}`)
	}))
	defer node.Close()
	out, _ := rollcall.Run(t, exit.Done, "mail", "delete", "--sender", "owner:eve", "--yes", "--addr", node.URL)
	if !strings.Contains(out, `deleted 15000 messages from sender "owner:eve" in namespace "default"; 7000 remaining`) {
		t.Errorf("printed %q", out)
	}
}
