package docker

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
)

// maxRemembered limits what is remembered only to avoid a repetition. Beyond it, all is forgotten.
const maxRemembered = 1024

// SettlingLabels are the values of Ambiguity.Label.
var SettlingLabels = []string{"rollcall.network", "rollcall.port", "rollcall.service", "rollcall.tag"}

// Ambiguity is a choice that the labels of a container leave open. It is registered nevertheless.
type Ambiguity struct {
	Label string // that settles it
	Text  string // names the container and the options
}

// reading is what a run's container declares, and what was looked up to understand that.
type reading struct {
	project, service string      // its Compose project, and the service that it is registered in
	isNamed          bool        // by rollcall.service
	ambiguities      []Ambiguity // of its port, its network and its tags
	at               endpoint    // where it was last seen running

	composed    bool              // Compose has connected it to a network
	imageLabels map[string]string // nil until they are known
	internal    map[string]bool   // by the id of a network
}

// note records the choices for a container. Replicas get the same texts, so they are named once.
func (r *reading) note(name string, labels map[string]string, at endpoint) {
	project, service := labels[composeProject], labels[composeService]
	r.project, r.service, r.isNamed = project, serviceName(name, labels), labels["rollcall.service"] != ""
	r.at, r.ambiguities = at, nil
	if project != "" && service != "" {
		name = project + "/" + service
	}

	if len(at.ports) > 1 {
		text := fmt.Sprintf("%s has the ports %v", name, at.ports)
		r.ambiguities = append(r.ambiguities, Ambiguity{"rollcall.port", text})
	}
	if len(at.networks) > 1 && len(at.ports) > 0 { // nobody has to reach a worker
		text := fmt.Sprintf("%s uses the network %s rather than %s", name, at.networks[0], strings.Join(at.networks[1:], " or "))
		r.ambiguities = append(r.ambiguities, Ambiguity{"rollcall.network", text})
	}
	if tags, doubts := splitTags(labels["rollcall.tags"]); len(doubts) > 0 {
		i := doubts[0]
		text := fmt.Sprintf("%s has the separate tags %.120q and %.40q", name, tags[i], tags[i+1])
		r.ambiguities = append(r.ambiguities, Ambiguity{"rollcall.tag", text})
	}
}

// findAmbiguities returns those of all running containers, sorted, and logs the new ones.
func (w *Watcher) findAmbiguities() (all []Ambiguity) {
	projects, unnamed := map[string][]string{}, map[string]bool{} // by service
	for _, r := range w.runs {
		if r.refusal != "" {
			continue
		}
		all = append(all, r.ambiguities...)
		if r.project != "" && !slices.Contains(projects[r.service], r.project) {
			projects[r.service] = append(projects[r.service], r.project)
		}
		unnamed[r.service] = unnamed[r.service] || r.project != "" && !r.isNamed
	}
	for service, names := range projects {
		if slices.Sort(names); len(names) > 1 && unnamed[service] {
			all = append(all, Ambiguity{"rollcall.service", fmt.Sprintf("the service %s mixes the projects %s", service, strings.Join(names, " and "))})
		}
	}
	slices.SortFunc(all, func(a, b Ambiguity) int { return cmp.Or(cmp.Compare(a.Label, b.Label), cmp.Compare(a.Text, b.Text)) })
	all = slices.Compact(all)

	// A container that restarts in a loop is logged once, too.
	if w.logged == nil || len(w.logged) > len(all)+maxRemembered {
		w.logged = map[Ambiguity]bool{}
	}
	for _, a := range all {
		if !w.logged[a] {
			w.logged[a] = true
			w.cfg.Logger.Warn("a container is ambiguous; add the label to settle it", "label", a.Label, "found", a.Text)
		}
	}
	return all
}
