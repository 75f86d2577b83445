package job

import (
	"cmp"
	"slices"
	"strings"

	"github.com/rollcall/rollcall/api/wire"
	"github.com/rollcall/rollcall/internal/lib/words"
	"github.com/rollcall/rollcall/internal/protocol/hostname"
	"github.com/rollcall/rollcall/registry/lease"
)

// maxHost limits the host name of a run, in bytes.
const maxHost = 64

func isHostPair(p lease.Pair) bool { return p.Key == hostname.MetaKey }

// hostIn returns the host name in the meta of a lease or of a ping, or "".
func hostIn(meta []lease.Pair) string {
	if i := slices.IndexFunc(meta, isHostPair); i >= 0 {
		return words.Line(meta[i].Value, maxHost)
	}
	return ""
}

// nameHost notes the host in the meta of a report on the run with its id, or else on the run that it has started or ended.
func (j *Job) nameHost(id, host string) {
	reported := j.newest(func(r *run) bool {
		if id != "" {
			return r.ID == id
		}
		return r.hasEnded() && r.EndedAt == j.now || r.isRunning() && r.StartedAt == j.now
	})
	if reported != nil && host != "" {
		reported.MetaHost = host
	}
}

func (r *run) host() string { return cmp.Or(r.MetaHost, r.Host) }

// labelHost makes the ping name the host that is to blame if the lease dies, now or at its deadline. So the end
// record alone says whether the silence of a machine covers that death.
func (j *Job) labelHost() {
	if len(j.Runs) > 0 {
		j.setHost(j.blamedHost())
	}
}

// fitHost removes the host if the job's own keys fill the meta, so that it never gets a ping refused.
func (j *Job) fitHost() {
	keys := map[string]bool{}
	for _, p := range slices.Concat(j.leaseMeta, j.ping.Meta.Set) {
		if !isHostPair(p) && !slices.Contains(j.ping.Meta.Remove, p.Key) {
			keys[p.Key] = true
		}
	}

	if len(keys) >= lease.MaxMetaPairs {
		j.setHost("")
	}
}

// setHost makes the ping set the host in the meta, or with "" remove it.
func (j *Job) setHost(host string) {
	merge := &j.ping.Meta
	merge.Set = slices.DeleteFunc(slices.Clone(merge.Set), isHostPair)
	merge.Remove = slices.DeleteFunc(slices.Clone(merge.Remove), func(key string) bool { return key == hostname.MetaKey })

	if host != "" {
		merge.Set = append(merge.Set, lease.Pair{Key: hostname.MetaKey, Value: host})
		slices.SortFunc(merge.Set, func(a, b lease.Pair) int { return strings.Compare(a.Key, b.Key) })
	} else if slices.ContainsFunc(j.leaseMeta, isHostPair) {
		merge.Remove = append(merge.Remove, hostname.MetaKey)
	}
}

// blamedHost returns the host of the run that ends the lease, or that will if nothing more is reported.
func (j *Job) blamedHost() string {
	bad := j.oldestRunning()
	if j.ping.Failed {
		bad = j.newest(func(r *run) bool { return r.Revision > j.revision })
	} else if bad == nil {
		bad = j.failedAttempt()
	}

	if bad != nil && bad.Result != wire.RunMissed {
		return bad.host()
	}
	return j.usualHost()
}

// usualHost returns the host on which the next run is due: that of the last run. It returns "" for a job that
// runs on several, because then all of them have missed the run. Such a job claims its runs, or has come back
// to an earlier host.
func (j *Job) usualHost() string {
	var hosts []string // newest first, without repetitions in a row
	for _, r := range j.Runs {
		switch {
		case !r.hasRun():
		case j.Claimed != "" && r.ID == j.ClaimedBy:
			return ""
		case len(hosts) > 0 && hosts[len(hosts)-1] == r.host():
		case r.host() != "" && slices.Contains(hosts, r.host()):
			return ""
		default:
			hosts = append(hosts, r.host())
		}
	}

	if len(hosts) == 0 {
		return ""
	}
	return hosts[0]
}
