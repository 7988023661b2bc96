// Program collector is the OpenTelemetry Collector that the interop tests run.
package main

import (
	"cmp"
	"os"

	"go.opentelemetry.io/collector/component"
	"go.opentelemetry.io/collector/confmap"
	"go.opentelemetry.io/collector/confmap/provider/envprovider"
	"go.opentelemetry.io/collector/confmap/provider/fileprovider"
	"go.opentelemetry.io/collector/confmap/provider/yamlprovider"
	"go.opentelemetry.io/collector/otelcol"
)

// version is what the program reports. A test that needs another build sets the variable.
var version = cmp.Or(os.Getenv("OTELCOL_VERSION"), "0.167.0")

func main() {
	settings := otelcol.CollectorSettings{
		BuildInfo: component.BuildInfo{Command: "otelcol-interop", Description: "Collector for the interop tests", Version: version},
		Factories: components,
	}
	settings.ConfigProviderSettings.ResolverSettings.ProviderFactories = []confmap.ProviderFactory{
		envprovider.NewFactory(), fileprovider.NewFactory(), yamlprovider.NewFactory(),
	}
	// The command prints its own error.
	if otelcol.NewCommand(settings).Execute() != nil {
		os.Exit(1)
	}
}
