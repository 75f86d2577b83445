//go:build e2e

package e2e_test

import (
	"crypto/ed25519"
	"crypto/x509"
	"encoding/json"
	"encoding/pem"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/clientsdk"
	"github.com/rollcall/rollcall/internal/tools/testenv"
)

const chatNamespace = "chat"

// peoplePerProcess keeps the queue in the nodes: Node.js needs several milliseconds for each TLS handshake.
const peoplePerProcess = 3000

// people are the clients in some processes of testdata/people.mjs.
type people struct {
	t         *testing.T
	size      int
	processes []peopleProcess
}

type peopleProcess struct {
	input   io.Writer
	reports *json.Decoder
}

type peopleReport struct{ Connected, Left int }

func chatClient(t *testing.T, c cluster) *clientsdk.Client {
	client, err := clientsdk.New(clientsdk.Config{Endpoints: c.endpoints(), Token: c[0].token, Namespace: chatNamespace})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { client.Close() })
	return client
}

// invitePeople returns when that many people are in their rooms. They take turns with the addresses,
// but first connect to arriveAt if it is set.
func invitePeople(t *testing.T, admin *clientsdk.Client, s secretFile, size int, addresses []string, arriveAt string) *people {
	testenv.NeedPrograms(t, "node")
	authority := filepath.Join(t.TempDir(), "ca.pem")
	writePrivateFile(t, authority, s.caPEM)

	p := &people{t: t, size: size}
	key := addTicketKey(t, admin)
	for first := 0; first < size; first += peoplePerProcess {
		p.startProcess(authority, map[string]any{
			"key":       key,
			"audience":  wire.TicketAudience + chatNamespace,
			"addresses": addresses,
			"arriveAt":  arriveAt,
			"first":     first,
			"people":    min(peoplePerProcess, size-first),
		})
	}

	if got := p.readReports(); got.Left != 0 {
		t.Fatalf("%d people were seen to leave while they arrived, want none", got.Left)
	}
	eventually(t, time.Minute, "everybody is connected", func() bool { return p.report().Connected == size })
	return p
}

func (p *people) startProcess(authority string, plan map[string]any) {
	encoded, err := json.Marshal(plan)
	if err != nil {
		p.t.Fatal(err)
	}

	cmd := exec.CommandContext(p.t.Context(), "node", "testdata/people.mjs")
	cmd.Env = append(os.Environ(), "NODE_EXTRA_CA_CERTS="+authority, "PLAN="+string(encoded))
	cmd.Stderr = os.Stderr
	input, _ := cmd.StdinPipe() // Start reports why a pipe could not be made
	output, _ := cmd.StdoutPipe()
	if err := cmd.Start(); err != nil {
		p.t.Fatal(err)
	}
	p.t.Cleanup(func() { _ = cmd.Wait() })

	p.processes = append(p.processes, peopleProcess{input: input, reports: json.NewDecoder(output)})
}

// addTicketKey registers a new key, and returns its private half as PEM.
func addTicketKey(t *testing.T, admin *clientsdk.Client) string {
	public, private, _ := ed25519.GenerateKey(nil) // these three calls cannot fail
	publicDER, _ := x509.MarshalPKIXPublicKey(public)
	privateDER, _ := x509.MarshalPKCS8PrivateKey(private)

	key := wire.NewTicketKey{Name: "people", PublicKey: string(pem.EncodeToMemory(&pem.Block{Type: "PUBLIC KEY", Bytes: publicDER}))}
	if _, err := admin.AddTicketKey(t.Context(), key); err != nil {
		t.Fatal(err)
	}
	return string(pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: privateDER}))
}

func (p *people) report() peopleReport {
	for _, process := range p.processes {
		fmt.Fprintln(process.input)
	}
	return p.readReports()
}

// readReports adds up the next report of each process.
func (p *people) readReports() (sum peopleReport) {
	for _, process := range p.processes {
		var r peopleReport
		if err := process.reports.Decode(&r); err != nil {
			p.t.Fatalf("people.mjs has ended: %v", err)
		}
		sum.Connected += r.Connected
		sum.Left += r.Left
	}
	return sum
}
