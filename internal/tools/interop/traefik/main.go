// Command traefik runs Traefik's HTTP and Consul catalog providers without the rest of Traefik.
// Its argument is a file of static configuration. It prints each dynamic configuration that a
// provider delivers as one line of JSON.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"log"
	"os"

	"github.com/rs/zerolog"
	"github.com/traefik/paerser/file"
	"github.com/traefik/traefik/v3/pkg/config/dynamic"
	"github.com/traefik/traefik/v3/pkg/provider"
	"github.com/traefik/traefik/v3/pkg/provider/consulcatalog"
	"github.com/traefik/traefik/v3/pkg/provider/http"
	"github.com/traefik/traefik/v3/pkg/safe"
)

func main() {
	if len(os.Args) != 2 {
		log.Fatal("usage: traefik FILE.yml")
	}
	log.Fatal(printConfigurations(os.Args[1]))
}

func printConfigurations(path string) error {
	var static struct {
		Providers struct {
			HTTP          *http.Provider
			ConsulCatalog *consulcatalog.ProviderBuilder
		}
	}
	if err := file.Decode(path, &static); err != nil {
		return err
	}
	var source provider.Provider
	switch providers := static.Providers; {
	case providers.HTTP != nil:
		source = providers.HTTP
	case providers.ConsulCatalog != nil:
		source = providers.ConsulCatalog.BuildProviders()[0]
	default:
		return errors.New("set providers.http or providers.consulCatalog")
	}
	if err := source.Init(); err != nil {
		return err
	}
	ctx := zerolog.New(os.Stderr).WithContext(context.Background()) // providers log through it
	messages := make(chan dynamic.Message)
	if err := source.Provide(messages, safe.NewPool(ctx)); err != nil {
		return err
	}
	for {
		if err := json.NewEncoder(os.Stdout).Encode((<-messages).Configuration); err != nil {
			return err
		}
	}
}
