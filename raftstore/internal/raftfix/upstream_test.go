package raftfix

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/hashicorp/raft"
)

// These tests run plain hashicorp/raft, and pass as long as it has the faults that doc.go lists.

func TestUpstreamRejectsEntriesThatOverlapASnapshot(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPlain(t).follow()
		p.install(10)
		p.mustAppend(2, 11, 12, 2, 10)
		expectFault(t, !p.append(2, 11, 13, 2, 10), "the skipping of applied entries in Gate.correctAppend")
	})
}

func TestUpstreamCommitsBeyondTheRequest(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPlain(t).follow()
		p.mustAppend(1, 2, 8, 1, 0)
		p.mustAppend(1, 4, 5, 1, 8) // the leader may have other entries from 6 on
		expectFault(t, p.CommitIndex() > 5, "the limit of the commit index in Gate.correctAppend")
	})
}

func TestUpstreamInstallsASnapshotTwice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPlain(t).follow()
		p.install(10)
		p.mustAppend(2, 11, 14, 2, 10)
		p.install(10)
		expectFault(t, p.disk.GetLog(14, new(raft.Log)) != nil, "the probe in Gate.needsSnapshotLocked")
	})
}

func TestUpstreamChangesTheTermBesideTheMainLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, leading := newPlain(t), make(chan bool)
		p.config.NotifyCh = leading // holds the main loop between the election and the leader's first entry
		p.lead()
		p.peers.heartbeat(raft.RPC{Command: &raft.AppendEntriesRequest{RPCHeader: headerOf("a"), Term: leaderTerm}, RespChan: make(chan raft.RPCResponse, 1)})
		go func() {
			for {
				select {
				case <-leading:
				case <-p.release:
					return
				}
			}
		}()
		synctest.Wait()
		var first raft.Log
		expectFault(t, p.disk.GetLog(2, &first) == nil && first.Term == leaderTerm, "the check of the term in Gate.Heartbeat")
	})
}

func TestUpstreamTakesAnOlderSnapshotForTheLast(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, installed := newPlain(t), make(chan struct{})
		p.fsm.onPersist = func() { <-installed }
		p.follow().mustAppend(1, 2, 5, 1, 5)
		own := p.Snapshot()
		synctest.Wait()
		p.install(10)
		close(installed)
		expectFault(t, own.Error() == nil && p.Stats()["last_snapshot_index"] == "5", "OrderedFSM")
	})
}

func TestUpstreamStoresAVoteInTwoWrites(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPlain(t).follow()
		if !p.votes("a", 10, 1) {
			t.Fatal("the first vote was refused")
		}
		p.disk.fail(keyVoteCandidate)
		p.votes("b", 11, 1)
		p.disk.fail("nothing")
		expectFault(t, p.votes("a", 11, 0), "StableStore.Set and StableStore.voteTerm")
	})
}

func TestUpstreamPanicsIfTheTermIsNotStored(t *testing.T) {
	p := newPlain(t)
	p.disk.fail(KeyCurrentTerm)
	defer func() { expectFault(t, recover() != nil, "the wait in StableStore.SetUint64") }()
	// NewRaft stores the term with the same function as the main loop, but in this goroutine.
	if r, err := raft.NewRaft(p.config, p.fsm, p.disk, p.disk, raft.NewInmemSnapshotStore(), p.peers); err == nil {
		must(t, r.Shutdown().Error())
		t.Error("NewRaft has not stored the term, so this test must reach the write in another way")
	}
}

func TestUpstreamRefusesUnknownCandidates(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPlain(t).follow()
		granted := p.votes("new", 10, 1)
		if !p.votes("a", 11, 1) {
			t.Fatal("a known candidate with the same log was refused")
		}
		expectFault(t, !granted, "Gate.knownVoter")
	})
}

func TestUpstreamObeysAnyRequestToTakeOver(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPlain(t).start(raft.Voter)
		p.mustAppend(1, 2, 2, 1, 2)
		p.call(&raft.TimeoutNowRequest{RPCHeader: headerOf("b")}) // the leader is a
		expectFault(t, p.CurrentTerm() > leaderTerm, "Gate.takeOverLocked")
	})
}

func TestUpstreamCampaignsWithoutAVote(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPlain(t).follow()
		p.mustAppend(1, 2, 2, 1, 2)
		p.call(&raft.TimeoutNowRequest{RPCHeader: headerOf("a")})
		expectFault(t, p.CurrentTerm() > leaderTerm, "the check of the vote in Gate.takeOverLocked")
	})
}

func TestUpstreamStaysInATransfer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPlain(t)
		p.peers.onAppend = func(to raft.ServerID, _ *raft.AppendEntriesRequest) {
			if to == "b" {
				<-p.release
			}
		}
		p.lead()
		for range 2 {
			if p.LeadershipTransferToServer("b", "b").Error() == nil {
				t.Fatal("a silent voter has taken over")
			}
			time.Sleep(10 * time.Second)
		}
		expectFault(t, errors.Is(p.Apply(nil, 0).Error(), raft.ErrLeadershipTransferInProgress), "the memory of asked voters in Transfers")
	})
}

func TestUpstreamReportsATransferBeforeItEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPlain(t)
		p.peers.onTimeoutNow = func() { <-p.release }
		if p.lead().LeadershipTransferToServer("b", "b").Error() == nil {
			t.Fatal("a silent voter has taken over")
		}
		synctest.Wait()
		expectFault(t, errors.Is(p.LeadershipTransferToServer("a", "a").Error(), raft.ErrLeadershipTransferInProgress), "the loop in transfer")
	})
}

// fullPipeline is a pipeline whose requests wait until the test ends.
type fullPipeline struct {
	responses chan raft.AppendFuture
	release   <-chan struct{}
	closed    atomic.Bool
}

func (p *fullPipeline) Consumer() <-chan raft.AppendFuture { return p.responses }

func (p *fullPipeline) Close() error {
	p.closed.Store(true)
	return nil
}

func (p *fullPipeline) AppendEntries(*raft.AppendEntriesRequest, *raft.AppendEntriesResponse) (raft.AppendFuture, error) {
	<-p.release
	return nil, raft.ErrPipelineShutdown
}

// refusal is the response of a follower that has rejected a request.
type refusal struct{}

func (refusal) Error() error                          { return nil }
func (refusal) Start() time.Time                      { return time.Now() }
func (refusal) Request() *raft.AppendEntriesRequest   { return new(raft.AppendEntriesRequest) }
func (refusal) Response() *raft.AppendEntriesResponse { return new(raft.AppendEntriesResponse) }

func TestUpstreamStopsReadingAPipeline(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPlain(t)
		pipeline := &fullPipeline{responses: make(chan raft.AppendFuture, 2), release: p.release}
		p.peers.pipelineToB = pipeline
		p.lead()
		time.Sleep(time.Second) // a request is waiting now
		pipeline.responses <- refusal{}
		pipeline.responses <- refusal{}
		time.Sleep(10 * time.Second)
		if len(pipeline.responses) == 2 {
			t.Fatal("Raft has not used the pipeline")
		}
		expectFault(t, len(pipeline.responses) == 1 && !pipeline.closed.Load(), "the buffer of DrainPipeline")
	})
}

func TestUpstreamLimitsRequestsOnlyByCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p, slow := newPlain(t), make(chan struct{})
		var most atomic.Int64
		p.peers.onAppend = func(to raft.ServerID, req *raft.AppendEntriesRequest) {
			if to == "b" && len(req.Entries) > 0 {
				<-slow
				most.Store(max(most.Load(), int64(len(req.Entries))))
			}
		}
		p.lead()
		data := make([]byte, 16*partBytes) // which all entries share
		for range p.config.MaxAppendEntries {
			must(t, p.Apply(data, 0).Error())
		}
		close(slow)
		time.Sleep(time.Second)
		expectFault(t, most.Load() == int64(p.config.MaxAppendEntries), "SendParts and TruncateToPart")
	})
}

// A data race cannot be provoked reliably, so this test reads the source of the library.
func TestUpstreamReadsAPeerWithoutItsLock(t *testing.T) {
	dir, err := exec.Command("go", "list", "-m", "-f", "{{.Dir}}", "github.com/hashicorp/raft").Output()
	must(t, err)
	source, err := os.ReadFile(filepath.Join(strings.TrimSpace(string(dir)), "replication.go"))
	must(t, err)
	for function, correction := range map[string]string{
		"updateLastAppended": "AwaitConfigChange and the additional changes of reconciler.changeAddress in internal/membership",
		"pipelineSend":       "the suppression of errors in dialledRaft.Write in internal/peer",
	} {
		body := regexp.MustCompile(`(?ms)^func [^\n]*\b` + function + `\(.*?^}`).Find(source)
		if body == nil {
			t.Fatalf("replication.go has no function %s: check whether %s is still needed", function, correction)
		}
		expectFault(t, regexp.MustCompile(`\bs\.peer\b`).Match(body) && !bytes.Contains(body, []byte("peerLock")), correction)
	}
}

// The goroutine that waits for the future stays blocked, which synctest reports with a panic.
func TestUpstreamAbandonsFutures(t *testing.T) {
	var completed atomic.Bool
	defer func() {
		if p := recover(); p != nil && !strings.Contains(fmt.Sprint(p), "deadlock") {
			panic(p)
		}
		expectFault(t, !completed.Load(), "Await and the wait for pending proposals in Store.Close")
	}()
	synctest.Test(t, func(t *testing.T) {
		p, resume := newPlain(t), make(chan struct{})
		p.config.BatchApplyCh = true
		p.lead().disk.before(func(string) error { <-resume; return nil })
		p.Apply(nil, 0) // holds the main loop
		synctest.Wait()
		queued := p.Apply(nil, 0)
		go func() {
			_ = queued.Error()
			completed.Store(true)
		}()
		stopped := p.Shutdown()
		close(resume)
		must(t, stopped.Error())
	})
}

func TestUpstreamRemembersTheLogThatASnapshotReplaced(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPlain(t).follow()
		p.mustAppend(1, 2, 20, 1, 0)
		p.install(10)
		expectFault(t, !p.append(2, 11, 12, 2, 10), "raftlog.Store.Supersede")
	})
}

func TestUpstreamRemembersTruncatedEntries(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPlain(t).follow()
		p.mustAppend(1, 2, 8, 1, 0)
		p.disk.fail("append")
		if p.append(1, 6, 7, 2, 0) {
			t.Fatal("entries were accepted that are not stored")
		}
		expectFault(t, p.disk.GetLog(p.LastIndex(), new(raft.Log)) != nil, "the stop for raftlog.Store.truncated")
	})
}

func TestUpstreamLeadsWithAHungDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPlain(t)
		var requests atomic.Int64
		p.peers.onAppend = func(raft.ServerID, *raft.AppendEntriesRequest) { requests.Add(1) }
		p.lead().disk.before(func(string) error { <-p.release; return nil })
		p.Apply(nil, 0)
		time.Sleep(5 * time.Minute)
		before := requests.Load()
		time.Sleep(p.config.HeartbeatTimeout)
		expectFault(t, requests.Load() > before, "the watchdog's reports of hangs (OnHung)")
	})
}

func TestUpstreamBootstrapsInTwoWrites(t *testing.T) {
	p := newPlain(t)
	p.disk.fail("append")
	if p.bootstrap(raft.Voter) == nil {
		t.Fatal("a bootstrap succeeded without its entry")
	}
	p.disk.fail("nothing")
	expectFault(t, errors.Is(p.bootstrap(raft.Voter), raft.ErrCantBootstrap), "datadir.Dir.undoInterruptedBootstrap")
}

func TestUpstreamHidesTheConfigurationIndex(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		f := newPlain(t).follow().GetConfiguration()
		must(t, f.Error())
		expectFault(t, f.Index() == 0, "the search of the log in Store.voteIndex")
	})
}

func TestUpstreamElectsNobodyBehindANonvoter(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		p := newPlain(t).start(raft.Voter)
		demotion := &raft.Log{Index: 2, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(members(raft.Nonvoter))}
		p.call(&raft.AppendEntriesRequest{RPCHeader: headerOf("a"), Term: leaderTerm, PrevLogEntry: 1, PrevLogTerm: 1, Entries: []*raft.Log{demotion}})
		time.Sleep(time.Minute)
		expectFault(t, p.CurrentTerm() == leaderTerm && !p.votes("b", 10, 1), "Elector.HoldForNonvoter")
	})
}

func TestUpstreamTiesTheLeaseToTheTimeout(t *testing.T) {
	config := newPlain(t).config
	must(t, raft.ValidateConfig(config))
	config.LeaderLeaseTimeout = 2 * config.HeartbeatTimeout
	expectFault(t, raft.ValidateConfig(config) != nil, "the elector's own timeout")
}

func TestEveryListedFaultHasATest(t *testing.T) {
	names := func(file, pattern string) (list []string) {
		source, err := os.ReadFile(file)
		must(t, err)
		for _, match := range regexp.MustCompile(pattern).FindAllSubmatch(source, -1) {
			list = append(list, string(match[1]))
		}
		return list
	}
	listed, tested := names("doc.go", `(?m)^//   - (\w+):`), names("upstream_test.go", `(?m)^func TestUpstream(\w+)`)
	if len(listed) == 0 || !slices.Equal(listed, tested) {
		t.Errorf("doc.go lists\n%v\nbut the tests are, in their order,\n%v", listed, tested)
	}
}
