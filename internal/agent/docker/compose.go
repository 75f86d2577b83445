package docker

import (
	"context"
	"maps"
	"net/url"
	"slices"
	"strings"
)

// A container inherits the labels of its image, and Compose's labels get into images in two ways:
// Compose 2 and later put the project, the service and the version into each image that they build,
// and docker commit keeps all labels. Neither makes a container part of a project.
const (
	composePrefix  = "com.docker.compose."
	composeProject = composePrefix + "project"
	composeService = composePrefix + "service"
	composeVersion = composePrefix + "version"
	composeOneOff  = composePrefix + "oneoff" // on the containers of all services, with "True" for docker compose run
	composeHook    = composePrefix + "hook"   // on the container of a pre_start hook
)

// readOrigin finds out what ownLabels needs to know about a container.
func (w *Watcher) readOrigin(ctx context.Context, r *run, c *container) {
	for _, n := range c.NetworkSettings.Networks {
		r.composed = r.composed || slices.Contains(n.Aliases, c.Config.Labels[composeService])
	}
	if r.composed || r.imageLabels != nil || c.Config.Labels[composeProject] == "" {
		return
	}

	var image struct {
		Config struct{ Labels map[string]string }
	}
	if w.engine.get(ctx, "/images/"+url.PathEscape(c.Image)+"/json", &image) == nil {
		r.imageLabels = map[string]string{}
		maps.Copy(r.imageLabels, image.Config.Labels)
	}
}

// ownLabels returns the labels of a container, without Compose's if it has them only from its image.
func (r *reading) ownLabels(labels map[string]string) map[string]string {
	if !r.inherits(labels) {
		return labels
	}
	labels = maps.Clone(labels)
	maps.DeleteFunc(labels, func(label, _ string) bool { return strings.HasPrefix(label, composePrefix) })
	return labels
}

func (r *reading) inherits(labels map[string]string) bool {
	isBuilt := labels[composeVersion] != "" && labels[composeOneOff] == ""
	if r.imageLabels == nil { // the container is gone, or a proxy hides the image
		return isBuilt && !r.composed
	}

	for label, value := range labels {
		if strings.HasPrefix(label, composePrefix) && r.imageLabels[label] != value {
			return false
		}
	}
	return !r.composed
}
