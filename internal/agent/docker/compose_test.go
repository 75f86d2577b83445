package docker

import (
	"encoding/json"
	"strings"
	"testing"
	"time"
)

// These are the labels of an image that Compose has built, and of a container that it has created.
const (
	builtLabels   = "com.docker.compose.project=shop com.docker.compose.service=web com.docker.compose.version=2.29.7"
	createdLabels = builtLabels + " com.docker.compose.oneoff=False com.docker.compose.config-hash=1"
)

func imageWith(labels string) string {
	pairs := map[string]string{}
	for label := range strings.FieldsSeq(labels) {
		key, value, _ := strings.Cut(label, "=")
		pairs[key] = value
	}
	data, _ := json.Marshal(map[string]any{"Config": map[string]any{"Labels": pairs}})
	return string(data)
}

func TestComposeLabelsOfAnImageDoNotCount(t *testing.T) {
	const aliased = `, "NetworkSettings": {"Networks": {"shop_default": {"IPAddress": "172.18.0.2", "Aliases": ["web"]}}}`
	for name, c := range map[string]struct{ image, labels, network, service string }{
		"up":                          {image: builtLabels, labels: createdLabels, service: "web"},
		"up, behind a proxy":          {labels: createdLabels, service: "web"},
		"up, of a commit":             {image: createdLabels, labels: createdLabels, network: aliased, service: "web"},
		"up, of a commit, no alias":   {image: createdLabels, labels: createdLabels + " com.docker.compose.config-hash=2", service: "web"},
		"run, with labels by hand":    {image: builtLabels + " com.docker.compose.service=base", labels: builtLabels, service: "web"},
		"run, by hand, plain image":   {image: "a=b", labels: builtLabels, service: "web"},
		"run, by hand, with a proxy":  {labels: "com.docker.compose.project=shop com.docker.compose.service=web", service: "web"},
		"run":                         {image: builtLabels, labels: builtLabels},
		"run, behind a proxy":         {labels: builtLabels},
		"run, of a commit":            {image: createdLabels, labels: createdLabels},
		"run, with our name":          {image: builtLabels + " rollcall.service=api", labels: builtLabels + " rollcall.service=api", service: "api"},
		"run, enabled":                {image: builtLabels, labels: builtLabels + " rollcall.enable=true", service: "a"},
		"run, of a commit, enabled":   {image: createdLabels, labels: createdLabels + " rollcall.enable=true", service: "a"},
		"a hook, with our name in it": {labels: builtLabels + " rollcall.service=api com.docker.compose.hook=pre_start"},
	} {
		t.Run(name, func(t *testing.T) {
			inBubble(t, func(b *bench) {
				if c.image != "" {
					b.locked(func() { b.objects = map[string]string{"/images/i/json": imageWith(c.image)} })
				}
				b.create("a", `{"Image": "i"`+c.network+`}`, strings.Fields(c.labels)...)
				b.play("a", "start")
				if c.service != "" {
					if r := b.record("a"); r == nil || r.Service.Service != c.service {
						t.Errorf("got %+v, want the service %s", r, c.service)
					}
					return
				}

				b.expect(2*syncEvery, "")
				b.play("a", "die=1, start, die=1 forget")
				if c.labels == builtLabels { // gone before its inspection
					b.play("a", "start die=1 destroy")
				}
				b.expect(syncEvery+time.Second, "")
			})
		})
	}
}
