package command

import (
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/cli/exit"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/internal/sdk/transport"
)

// ReportError prints err, unless it is only an exit code, and returns the exit
// code of the process.
func ReportError(w io.Writer, err error) int {
	var exited *exit.Error
	if err != nil && (!errors.As(err, &exited) || exited.Err != nil) {
		fmt.Fprintln(w, "rollcall:", hideCredentials(errorText(err)))
		if transport.IsUnreachable(err) && ExplainRefusal(err) == nil { // errors of TLS have their advice
			fmt.Fprintln(w, "Is a node running? If not, "+AdviceStartNode+". For a cluster elsewhere, set --addr or ROLLCALL_ADDR.")
		}
		if answer, ok := errors.AsType[*transport.StatusError](err); ok {
			fmt.Fprintf(w, "A proxy responded, not a node: %s.\n", AdviceForProxy(answer.Status))
		}
	}
	if s, ok := errors.AsType[*suggestion](err); ok {
		fmt.Fprintln(w, s.question)
	}
	return exit.Code(err)
}

// AdviceStartNode is the advice for an endpoint at which nothing listens.
const AdviceStartNode = "start its service or container (systemctl status rollcall says why a service stopped), or run rollcall server, or rollcall dev for a trial"

// AskNodes is the advice where a proxy keeps something from a command.
const AskNodes = "name the nodes themselves with --addr, such as http://NODE:7700"

// AdviceForProxy returns what to do about an error status that no node sent.
func AdviceForProxy(status int) string {
	switch status {
	case http.StatusUnauthorized:
		return "set ROLLCALL_TOKEN to the token that it asks for"
	case http.StatusForbidden, http.StatusNotFound, http.StatusMethodNotAllowed:
		return "it does not let this request through, so " + AskNodes
	default:
		return "check whether it reaches the nodes, or " + AskNodes
	}
}

// errorText returns the text of an error. The text for a lease that has ended
// leaves out the epoch, because the user may never have seen it.
func errorText(err error) string {
	problem, ok := errors.AsType[*wire.Problem](err)
	if ok && problem.Code == wire.CodeLeaseEnded && problem.Certificate != nil {
		return EndedText(problem.Certificate.ID, problem.Certificate.Cause)
	}
	if ok && problem.Reason == wire.ReasonPlainText && problem.Detail != "" { // the node's advice is for any HTTP client
		return strings.Replace(err.Error(), problem.Detail, "the node takes only HTTPS: "+explainPlainText().Advice, 1)
	}
	return err.Error() + adviseNamespace(err)
}

// EndedText says that a lease has ended, and where to learn more.
func EndedText(id, cause string) string {
	return fmt.Sprintf("%s is not alive (%s); rollcall why %s says more", id, cause, ShellWord(id))
}

// ShellWord returns an id or a name as one word of a suggested command.
func ShellWord(name string) string { return words.ShellWord(name) }
