// trustagent is an agent on opamp-go that takes a certificate or token of its own, sends a CSR, echoes custom messages,
// restarts on command and reports available components. It keeps its credentials in memory and prints JSON events.
package main

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"flag"
	"log"
	"net/http"
	"os"
	"strings"
	"time"

	"github.com/google/uuid"
	"github.com/open-telemetry/opamp-go/client"
	"github.com/open-telemetry/opamp-go/client/types"
	pb "github.com/open-telemetry/opamp-go/protobufs"
)

var (
	url      = flag.String("url", "", "OpAMP endpoint: ws, wss, http or https")
	name     = flag.String("name", "trustagent", "service.name")
	token    = flag.String("token", "", "bearer token")
	ca       = flag.String("ca", "", "PEM file with the server's CA")
	certFile = flag.String("cert", "", "PEM file with a bootstrap certificate")
	keyFile  = flag.String("key", "", "PEM file with its key")
	wantCSR  = flag.Bool("csr", false, "request a certificate")
	events   = log.New(os.Stdout, "", 0)
)

const capabilities = pb.AgentCapabilities_AgentCapabilities_ReportsStatus |
	pb.AgentCapabilities_AgentCapabilities_AcceptsRemoteConfig |
	pb.AgentCapabilities_AgentCapabilities_ReportsRemoteConfig |
	pb.AgentCapabilities_AgentCapabilities_ReportsHealth |
	pb.AgentCapabilities_AgentCapabilities_AcceptsRestartCommand |
	pb.AgentCapabilities_AgentCapabilities_AcceptsOpAMPConnectionSettings |
	pb.AgentCapabilities_AgentCapabilities_ReportsAvailableComponents

func say(event string, pairs ...string) {
	line := map[string]string{"event": event}
	for i := 0; i+1 < len(pairs); i += 2 {
		line[pairs[i]] = pairs[i+1]
	}
	events.Print(string(must(json.Marshal(line))))
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}

func must[T any](value T, err error) T {
	check(err)
	return value
}

// agent is owned by the main goroutine. Callbacks hand it work, because they must not stop the client that calls them.
type agent struct {
	uid          uuid.UUID
	started      time.Time
	header       http.Header
	certificates []tls.Certificate
	key, csr     []byte
	client       client.OpAMPClient
	work         chan func()
}

func (a *agent) onMessage(m *types.MessageData) {
	if m.RemoteConfig != nil {
		say("remote_config")
		check(a.client.SetRemoteConfigStatus(&pb.RemoteConfigStatus{
			LastRemoteConfigHash: m.RemoteConfig.ConfigHash, Status: pb.RemoteConfigStatuses_RemoteConfigStatuses_APPLIED,
		}))
	}
	if m.CustomCapabilities != nil {
		say("server_capabilities", "custom", strings.Join(m.CustomCapabilities.Capabilities, ","))
	}
	if m.CustomMessage != nil {
		say("custom_message", "type", m.CustomMessage.Type, "data", string(m.CustomMessage.Data))
		<-must(a.client.SendCustomMessage(m.CustomMessage))
	}
}

func (a *agent) callbacks() types.Callbacks {
	return types.Callbacks{
		OnConnect:       func(context.Context) { say("connected") },
		OnConnectFailed: func(_ context.Context, err error) { say("connect_failed", "error", err.Error()) },
		OnError: func(_ context.Context, e *pb.ServerErrorResponse) {
			say("server_error", "type", e.Type.String(), "reason", e.ErrorMessage)
		},
		OnMessage: func(_ context.Context, m *types.MessageData) { a.work <- func() { a.onMessage(m) } },
		OnOpampConnectionSettings: func(_ context.Context, offer *pb.OpAMPConnectionSettings) error {
			a.work <- func() { a.accept(offer); a.connect() }
			return nil
		},
		OnCommand: func(context.Context, *pb.ServerToAgentCommand) error {
			a.work <- func() { say("restart"); a.started = time.Now(); a.connect() }
			return nil
		},
	}
}

// connect replaces the client with one that uses the current credentials.
func (a *agent) connect() {
	if a.client != nil {
		check(a.client.Stop(context.Background()))
	}
	a.client = client.NewWebSocket(nil)
	if strings.HasPrefix(*url, "http") {
		poller := client.NewHTTP(nil)
		poller.SetPollingInterval(300 * time.Millisecond)
		a.client = poller
	}
	service := &pb.KeyValue{Key: "service.name", Value: &pb.AnyValue{Value: &pb.AnyValue_StringValue{StringValue: *name}}}
	check(a.client.SetAgentDescription(&pb.AgentDescription{IdentifyingAttributes: []*pb.KeyValue{service}}))
	check(a.client.SetHealth(&pb.ComponentHealth{Healthy: true, StartTimeUnixNano: uint64(a.started.UnixNano())}))
	check(a.client.SetCustomCapabilities(&pb.CustomCapabilities{Capabilities: []string{"com.example.echo"}}))
	check(a.client.SetAvailableComponents(&pb.AvailableComponents{Hash: []byte(*name), Components: map[string]*pb.ComponentDetails{
		"receivers": {SubComponentMap: map[string]*pb.ComponentDetails{"otlp": {}}},
	}}))
	bits := capabilities
	check(a.client.SetCapabilities(&bits))
	if a.csr != nil {
		request := &pb.OpAMPConnectionSettingsRequest{CertificateRequest: &pb.CertificateRequest{Csr: a.csr}}
		check(a.client.RequestConnectionSettings(&pb.ConnectionSettingsRequest{Opamp: request}))
	}
	settings := types.StartSettings{OpAMPServerURL: *url, Header: a.header, InstanceUid: types.InstanceUid(a.uid), Callbacks: a.callbacks()}
	if *ca != "" {
		settings.TLSConfig = &tls.Config{RootCAs: x509.NewCertPool(), Certificates: a.certificates}
		settings.TLSConfig.RootCAs.AppendCertsFromPEM(must(os.ReadFile(*ca)))
	}
	check(a.client.Start(context.Background(), settings))
}

func main() {
	flag.Parse()
	a := &agent{uid: must(uuid.NewV7()), started: time.Now(), header: http.Header{}, work: make(chan func(), 1024)}
	if *token != "" {
		a.header.Set("Authorization", "Bearer "+*token)
	}
	if *certFile != "" {
		a.certificates = []tls.Certificate{must(tls.LoadX509KeyPair(*certFile, *keyFile))}
	}
	if *wantCSR {
		a.key, a.csr = newCSR(a.uid.String())
	}
	a.connect()
	for job := range a.work {
		job()
	}
}
