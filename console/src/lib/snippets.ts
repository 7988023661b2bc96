// What to run or write to connect an agent, for each kind. The address is that of this server. The token is given to
// agents by a variable of the environment, so that no file and no snippet but one holds it.

import { shellQuote } from './shell';

export interface Step {
  /** What to do, in words. */
  says: string;
  /** The name of the file or tool the text is for. */
  name: string;
  text: string;
}

export interface Guide {
  id: string;
  label: string;
  /** Whether it needs an enrolment token first. */
  needsToken: boolean;
  /** What this kind of agent can and cannot do here. */
  note: string;
  steps: Step[];
  /** A page of the console that does it too. */
  page?: { href: string; says: string };
}

export interface Place {
  /** The OpAMP address agents connect to, wss:// or ws://. */
  endpoint: string;
  /** Whether the server's certificate is of its own authority, which agents must be told to trust. */
  ownAuthority: boolean;
}

const CA = '/etc/otelcol/muster-ca.pem';

/** The Collector release that Muster is tested with. */
export const COLLECTOR = '0.167.0';

/** Its one step comes from the server: see SupervisorInstall.svelte. */
const MUSTER_SUPERVISOR: Guide = {
  id: 'muster',
  label: 'Linux',
  needsToken: true,
  note: 'Installs muster supervisor as a systemd unit. It runs the Collector unprivileged, applies the configuration you assign, and returns to the last healthy one if that fails.',
  steps: [],
};

/** The address for agents: as the server says, or made from the address of this console. */
export function placeOf(
  overview: { opamp_endpoint: string | null; ca_fingerprint: string | null } | null,
  location: { hostname: string; protocol: string },
): Place {
  const ownAuthority = Boolean(overview?.ca_fingerprint);
  if (overview?.opamp_endpoint) return { endpoint: overview.opamp_endpoint, ownAuthority };
  const scheme = location.protocol === 'https:' ? 'wss' : 'ws';
  const host = location.hostname || 'localhost';
  return { endpoint: `${scheme}://${host}:4320/v1/opamp`, ownAuthority };
}

export function guides(place: Place): Guide[] {
  const ws = place.endpoint.replace(/^http/, 'ws');
  const http = place.endpoint.replace(/^ws/, 'http');
  const trust: Trust = ws.startsWith('ws:') ? 'none' : place.ownAuthority ? 'own' : 'system';
  return [MUSTER_SUPERVISOR, docker(ws, trust), kubernetes(ws, trust), supervisor(ws, trust), extension(ws, trust), library(ws, http, trust), host(), demo()];
}

/** Whom agents trust: nobody (no TLS), this server's own authority, or those that their system trusts. */
type Trust = 'none' | 'own' | 'system';

/** The lines that give an agent its token. */
export function tokenLines(token: string | null): string {
  return `export OPAMP_TOKEN=${token ? shellQuote(token) : '...'}\n`;
}

function trustSteps(trust: Trust): Step[] {
  if (trust !== 'own') return [];
  return [
    {
      says: "Download the CA certificate above and install it on the agent's machine.",
      name: 'command to copy',
      text: `install -D -m 644 muster-ca.pem ${CA}`,
    },
  ];
}

function tlsLines(trust: Trust, indent: string): string {
  if (trust === 'system') return '';
  return `${indent}tls:\n${indent}  ${trust === 'own' ? `ca_file: ${CA}` : 'insecure: true'}\n`;
}

function docker(ws: string, trust: Trust): Guide {
  const text = `server:
  endpoint: ${ws}
  headers:
    Authorization: Bearer \${env:OPAMP_TOKEN}
${trust === 'own' ? '  tls:\n    ca_file: /etc/muster/muster-ca.pem\n' : ''}capabilities:
  accepts_remote_config: true
  accepts_restart_command: true
  reports_available_components: true
agent:
  executable: /otelcol-contrib
  passthrough_logs: true
allow:
  samples: true
storage:
  directory: /var/lib/muster-supervisor
`;
  const run = `docker run --detach --name collector --hostname "$(hostname)" --restart unless-stopped \\
  --user 0 --env OPAMP_TOKEN --volume "$PWD":/etc/muster:ro --volume collector:/var/lib/muster-supervisor \\
  --volume "$(command -v muster)":/muster:ro --entrypoint /muster \\
  otel/opentelemetry-collector-contrib:${COLLECTOR} supervisor --config /etc/muster/supervisor.yaml
`;
  return {
    id: 'docker',
    label: 'Docker',
    needsToken: true,
    note: "Runs this machine's muster binary as the supervisor inside the official Collector image. It drops root before it starts the Collector.",
    steps: [
      { says: `Save this in an empty directory${trust === 'own' ? ', together with the CA certificate from above' : ''}.`, name: 'supervisor.yaml', text },
      { says: 'Start it from that directory. Add --publish for the ports that your receivers listen on.', name: 'command to start', text: run },
    ],
  };
}

function kubernetes(ws: string, trust: Trust): Guide {
  const ca = `  env: [{name: SSL_CERT_FILE, value: /etc/muster/muster-ca.pem}]
  volumes: [{name: ca, configMap: {name: muster-ca}}]
  volumeMounts: [{name: ca, mountPath: /etc/muster}]
`;
  const text = `${trust === 'own' ? 'kubectl create configmap muster-ca --from-file muster-ca.pem\n' : ''}kubectl apply -f - <<EOF
apiVersion: opentelemetry.io/v1alpha1
kind: OpAMPBridge
metadata:
  name: muster
spec:
  endpoint: ${ws}
  headers:
    Authorization: Bearer $OPAMP_TOKEN
  capabilities:
    AcceptsRemoteConfig: true
    ReportsEffectiveConfig: true
    ReportsHealth: true
    ReportsRemoteConfig: true
${trust === 'own' ? ca : ''}EOF
`;
  return {
    id: 'kubernetes',
    label: 'Kubernetes',
    needsToken: true,
    note: "The OpenTelemetry Operator's OpAMP Bridge appears as one agent. Its configurations are OpenTelemetryCollector resources, so the starters and throughput do not apply.",
    steps: [{ says: "With the Operator installed, create the Bridge. Its service account needs access to the cluster's OpenTelemetryCollector resources and pods.", name: 'command to start', text }],
  };
}

function supervisor(ws: string, trust: Trust): Guide {
  const ca = trust === 'own' ? `    SSL_CERT_FILE: ${CA}\n` : '';
  const text = `server:
  endpoint: ${ws}
  headers:
    Authorization: ["Bearer \${env:OPAMP_TOKEN}"]
${tlsLines(trust, '  ')}capabilities:
  accepts_remote_config: true
  # Supervisors older than 0.161 also need the next line; current ones reject it.
  # reports_remote_config: true
  reports_effective_config: true
  reports_health: true
  reports_available_components: true
  reports_heartbeat: true
  reports_own_metrics: true
  accepts_restart_command: true
agent:
  executable: /usr/local/bin/otelcol
  bootstrap_timeout: 30s
  env:
    OTEL_METRIC_EXPORT_INTERVAL: "10000"
${ca}storage:
  directory: /var/lib/opampsupervisor
`;
  return {
    id: 'supervisor',
    label: 'Upstream supervisor',
    needsToken: true,
    note: "OpenTelemetry's supervisor runs the Collector, applies the configuration you assign and reports the result.",
    steps: [
      ...trustSteps(trust),
      { says: 'Save this supervisor configuration.', name: 'supervisor.yaml', text },
      { says: 'Start it.', name: 'command to start', text: 'opampsupervisor --config supervisor.yaml' },
    ],
  };
}

function extension(ws: string, trust: Trust): Guide {
  const text = `extensions:
  opamp:
    server:
      ws:
        endpoint: ${ws}
        headers:
          Authorization: Bearer \${env:OPAMP_TOKEN}
${tlsLines(trust, '        ')}
service:
  extensions: [opamp]
`;
  return {
    id: 'extension',
    label: 'Collector with extension',
    needsToken: true,
    note: 'Read-only: the opamp extension accepts no configuration and no commands.',
    steps: [
      ...trustSteps(trust),
      { says: "Add this to the Collector's configuration.", name: 'otelcol.yaml', text },
      { says: 'Start it.', name: 'command to start', text: 'otelcol --config otelcol.yaml' },
    ],
  };
}

function library(ws: string, http: string, trust: Trust): Guide {
  const note = trust === 'own' ? ` Configure it to trust the CA (${CA}).` : '';
  return {
    id: 'library',
    label: 'Client library',
    needsToken: true,
    note: `Capabilities depend on the library. Each needs the endpoint and an Authorization header.${note}`,
    steps: [
      ...trustSteps(trust),
      { says: 'Go: github.com/open-telemetry/opamp-go, WebSocket or HTTP.', name: 'Go', text: go(ws) },
      { says: 'Node: @elastic/opamp-client-node, HTTP.', name: 'Node', text: node(http, trust) },
      { says: 'Python: opentelemetry-opamp-client, HTTP.', name: 'Python', text: python(http, trust) },
      { says: 'Java: io.opentelemetry.contrib:opentelemetry-opamp-client, HTTP or WebSocket.', name: 'Java', text: java(http) },
    ],
  };
}

function go(ws: string): string {
  return `c := client.NewWebSocket(nil)
c.Start(ctx, types.StartSettings{
    OpAMPServerURL: "${ws}",
    Header:         http.Header{"Authorization": {"Bearer " + os.Getenv("OPAMP_TOKEN")}},
})
`;
}

function node(http: string, trust: Trust): string {
  return `const client = createOpAMPClient({
  endpoint: '${http}',
  headers: { Authorization: \`Bearer \${process.env.OPAMP_TOKEN}\` },
${trust === 'own' ? `  connect: { ca: readFileSync('${CA}') },\n` : ''}});
client.setAgentDescription({ identifyingAttributes: { 'service.name': 'my-app' } });
client.start();
`;
}

function python(http: string, trust: Trust): string {
  return `client = OpAMPClient(
    endpoint="${http}",
    headers={"Authorization": "Bearer " + os.environ["OPAMP_TOKEN"]},
${trust === 'own' ? `    tls_certificate="${CA}",\n` : ''}    agent_identifying_attributes={"service.name": "my-app"},
)
OpAMPAgent(interval=30, callbacks=Callbacks(), client=client).start()
`;
}

function java(http: string): string {
  return `OkHttpClient http = new OkHttpClient.Builder().addInterceptor(chain -> chain.proceed(
    chain.request().newBuilder().header("Authorization", "Bearer " + System.getenv("OPAMP_TOKEN")).build())).build();
OpampClient client = OpampClient.builder()
    .setRequestService(HttpRequestService.create(OkHttpSender.create("${http}", http)))
    .putIdentifyingAttribute("service.name", "my-app")
    .build(callbacks);
`;
}

function host(): Guide {
  return {
    id: 'host',
    label: 'Host',
    needsToken: false,
    note: 'A Linux machine with Docker that runs services. The Muster host agent connects outbound to this server, using a single-use join token.',
    page: { href: '/hosts/add', says: 'Generate a join command' },
    steps: [{ says: 'Or use the CLI after logging in:', name: 'command to add a host', text: 'muster hosts add' }],
  };
}

function demo(): Guide {
  return {
    id: 'demo',
    label: 'Demo',
    needsToken: false,
    note: 'Starts a local server with simulated Collectors. Its data is in ./var/dev.',
    steps: [{ says: 'Run this anywhere.', name: 'command to try it', text: `muster dev` }],
  };
}
