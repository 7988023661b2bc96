// Connection settings, which opamp-go leaves to the application: reconnect with the offer, and revert if that fails.

package main

import (
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/open-telemetry/opamp-go/client/types"
	pb "github.com/open-telemetry/opamp-go/protobufs"
)

const connectionCapabilities = pb.AgentCapabilities_AgentCapabilities_AcceptsOpAMPConnectionSettings |
	pb.AgentCapabilities_AgentCapabilities_AcceptsOtherConnectionSettings | pb.AgentCapabilities_AgentCapabilities_ReportsOwnMetrics |
	pb.AgentCapabilities_AgentCapabilities_ReportsConnectionSettingsStatus

// collect reassembles an offer, which the library hands over in up to three callbacks, and queues it after the last.
func (a *agent) collect(callbacks *types.Callbacks) {
	var offer *pb.ConnectionSettingsOffers
	hasMore := false
	callbacks.OnMessage = func(ctx context.Context, m *types.MessageData) {
		a.outcome(nil)
		offer = &pb.ConnectionSettingsOffers{Hash: m.OfferedConnectionsSettingsHash}
		hasMore = m.OwnMetricsConnSettings != nil || m.OtherConnSettings != nil
		a.onMessage(ctx, m)
	}
	callbacks.OnOpampConnectionSettings = func(_ context.Context, opamp *pb.OpAMPConnectionSettings) error {
		if offer.Opamp = opamp; !hasMore {
			a.offers <- offer
		}
		return nil
	}
	callbacks.OnConnectionSettings = func(_ context.Context, whole *pb.ConnectionSettingsOffers) error {
		a.offers <- whole
		return nil
	}
}

// outcome records the first result of a connection attempt.
func (a *agent) outcome(err error) {
	select {
	case a.connected <- err:
	default:
	}
}

func (a *agent) apply(o options, current *types.StartSettings, offer *pb.ConnectionSettingsOffers) error {
	status := &pb.ConnectionSettingsStatus{LastConnectionSettingsHash: offer.Hash, Status: pb.ConnectionSettingsStatuses_ConnectionSettingsStatuses_APPLIED}
	word := "APPLIED"
	if err := errors.Join(a.reconnect(o, current, offer), exportMetric(o, offer.OwnMetrics)); err != nil {
		word, status.Status, status.ErrorMessage = "FAILED", pb.ConnectionSettingsStatuses_ConnectionSettingsStatuses_FAILED, err.Error()
	}
	for name, other := range offer.OtherConnections {
		say("other_connection", "name", name, "endpoint", other.DestinationEndpoint)
	}
	say("connection_settings", "hash", hex.EncodeToString(offer.Hash), "status", word, "error", status.ErrorMessage)
	return a.client.SetConnectionSettingsStatus(status)
}

// reconnect replaces the endpoint and all headers, as the upstream supervisor does.
func (a *agent) reconnect(o options, current *types.StartSettings, offer *pb.ConnectionSettingsOffers) error {
	if offer.Opamp == nil {
		return nil
	}
	current.LastConnectionSettingsStatus = &pb.ConnectionSettingsStatus{
		LastConnectionSettingsHash: offer.Hash, Status: pb.ConnectionSettingsStatuses_ConnectionSettingsStatuses_APPLYING,
	}
	candidate, interval := *current, time.Duration(offer.Opamp.HeartbeatIntervalSeconds)*time.Second
	candidate.OpAMPServerURL, candidate.Header, candidate.HeartbeatInterval = offer.Opamp.DestinationEndpoint, header(offer.Opamp.Headers), &interval
	if err := a.restart(o, candidate); err != nil {
		return errors.Join(err, a.restart(o, *current))
	}
	*current = candidate
	return nil
}

func (a *agent) restart(o options, settings types.StartSettings) error {
	_ = a.stop()
	a.connected = make(chan error, 1)
	if err := a.start(o, settings); err != nil {
		return err
	}
	select {
	case err := <-a.connected:
		return err
	case <-time.After(30 * time.Second):
		return errors.New("no answer from the server")
	}
}

func header(offered *pb.Headers) http.Header {
	header := http.Header{}
	for _, one := range offered.GetHeaders() {
		header.Add(one.Key, one.Value)
	}
	return header
}

// exportMetric sends one data point to the offered destination, as OTLP/JSON.
func exportMetric(o options, to *pb.TelemetryConnectionSettings) error {
	if to.GetDestinationEndpoint() == "" {
		return nil
	}
	body := fmt.Sprintf(`{"resourceMetrics":[{"resource":{"attributes":[{"key":"service.name","value":{"stringValue":%q}}]},
		"scopeMetrics":[{"metrics":[{"name":"up","gauge":{"dataPoints":[{"asInt":"1"}]}}]}]}]}`, o.name)
	request, err := http.NewRequest(http.MethodPost, to.DestinationEndpoint, strings.NewReader(body))
	if err != nil {
		return err
	}
	request.Header = header(to.Headers)
	request.Header.Set("Content-Type", "application/json")
	response, err := (&http.Client{Timeout: 30 * time.Second}).Do(request)
	if err != nil {
		return err
	}
	return response.Body.Close()
}
