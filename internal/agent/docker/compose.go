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

// composeNames returns the project and the service of a container, unless they are from Compose's build of its image.
func composeNames(labels map[string]string) (project, service string) {
	if labels[composeVersion] != "" && labels[composeOneOff] == "" {
		return "", ""
	}
	return labels[composeProject], labels[composeService]
}

// dropInherited removes Compose's labels from a container that has them only from its image.
// If the engine does not show the image, they stay.
func (w *Watcher) dropInherited(ctx context.Context, r *run, c *container) {
	labels := c.Config.Labels
	project, service := composeNames(labels)
	if project == "" {
		return
	}
	for _, n := range c.NetworkSettings.Networks {
		if slices.Contains(n.Aliases, service) { // Compose has connected it, which saves the request
			return
		}
	}

	if r.imageLabels == nil {
		var image struct {
			Config struct{ Labels map[string]string }
		}
		if w.engine.get(ctx, "/images/"+url.PathEscape(c.Image)+"/json", &image) != nil {
			return
		}
		r.imageLabels = map[string]string{}
		maps.Copy(r.imageLabels, image.Config.Labels)
	}

	for label, value := range labels {
		if strings.HasPrefix(label, composePrefix) && r.imageLabels[label] != value {
			return
		}
	}
	maps.DeleteFunc(labels, func(label, _ string) bool { return strings.HasPrefix(label, composePrefix) })
}
