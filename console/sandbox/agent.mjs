// A simulated OpAMP agent. Every message reports its full state, which is plain data so that it can be snapshotted.
import { fileURLToPath } from 'node:url';
import protobuf from 'protobufjs';
import WebSocket from 'ws';
import { until } from './server.mjs';

const schema = protobuf.loadSync(fileURLToPath(new URL('../../crates/opamp/opamp-proto/proto/opamp.proto', import.meta.url)));
const AgentToServer = schema.lookupType('AgentToServer');
const ServerToAgent = schema.lookupType('ServerToAgent');
const BITS = schema.lookupEnum('AgentCapabilities').values;
const [APPLIED, APPLYING, FAILED] = [1, 2, 3];
const [INSTALLED, INSTALL_FAILED] = [0, 3];
const POLL_MS = 1000;
const HEARTBEAT_MS = 20_000;

/** This agent neither opens signed messages nor reports the results of commands. */
const UNIMPLEMENTED = ['ReportsCommandStatus', 'RequiresPayloadTrustVerification', 'AcceptsPayloadTrustAnchorTOFU'];
export const ALL_CAPABILITIES = Object.keys(BITS).map((name) => name.split('_')[1]).filter((name) => !UNIMPLEMENTED.includes(name));
/** The custom capability by which Muster's supervisor returns recent output. */
export const OUTPUT = 'io.muster.supervisor.output';
export const EXTENSION = ['ReportsStatus', 'ReportsEffectiveConfig', 'ReportsHealth', 'ReportsAvailableComponents'];
const SUPERVISOR = [...EXTENSION, 'AcceptsRemoteConfig', 'ReportsRemoteConfig', 'AcceptsRestartCommand', 'ReportsHeartbeat'];
const COMPONENTS = { receivers: ['otlp', 'hostmetrics'], processors: ['batch', 'memory_limiter', 'resource'], exporters: ['otlphttp', 'debug'], extensions: ['opamp', 'file_storage'] };

export const uidOf = (n) => `0195f0a0-7d0c-7cc0-8000-${n.toString(16).padStart(12, '0')}`;
const mapValues = (object, map) => Object.fromEntries(Object.entries(object).map(([key, value]) => [key, map(value, key)]));
const decode = (base64 = '') => Buffer.from(base64, 'base64').toString();
const headersOf = ({ headers } = {}) => Object.fromEntries((headers?.headers ?? []).map(({ key, value }) => [key.toLowerCase(), value]));
const keyValues = (object) => Object.entries(object).filter(([, value]) => value !== null).map(([key, value]) => ({ key, value: anyValue(value) }));

function anyValue(value) {
  if (Array.isArray(value)) return { arrayValue: { values: value.map(anyValue) } };
  if (typeof value === 'object') return { kvlistValue: { values: keyValues(value) } };
  if (typeof value === 'number') return Number.isInteger(value) ? { intValue: value } : { doubleValue: value };
  return typeof value === 'boolean' ? { boolValue: value } : { stringValue: value };
}

function description({ n, name, version, host, attributes }) {
  return {
    identifyingAttributes: keyValues({ 'service.name': name, 'service.version': version, 'service.instance.id': uidOf(n), ...attributes }),
    nonIdentifyingAttributes: keyValues({
      'host.name': host, 'os.type': 'linux', 'host.arch': 'amd64', 'process.pid': 4000 + n, 'feature.enabled': true, 'load.share': 0.25, zones: ['eu-1a', 'eu-1b'], owner: { team: 'platform' },
    }),
  };
}

function health({ healthy, healthStatus, startedAt }) {
  const ok = { healthy: true, status: healthStatus ?? 'StatusOK' };
  const overall = healthy ? ok : { healthy, status: 'StatusRecoverableError' };
  const exporter = { ...overall, lastError: healthy ? '' : 'export failed: 429 Too Many Requests from https://telemetry.example.net' };
  const pipeline = { ...overall, componentHealthMap: { 'receiver:hostmetrics': ok, 'exporter:otlphttp': exporter } };
  return { ...overall, startTimeUnixNano: `${startedAt}000000`, componentHealthMap: { 'pipeline:metrics': pipeline, extensions: ok } };
}

function fullState(state) {
  const ifReports = (part, value) => (state.capabilities.includes(`Reports${part}`) ? value : undefined);
  const files = mapValues(state.files, (body) => ({ body: Buffer.from(body + state.localConfig), contentType: 'text/yaml' }));
  const components = mapValues(COMPONENTS, (names) => ({ subComponentMap: Object.fromEntries(names.map((name) => [name, { metadata: keyValues({ version: 'v0.149.0' }) }])) }));
  return {
    agentDescription: description(state),
    health: ifReports('Health', health(state)),
    effectiveConfig: ifReports('EffectiveConfig', { configMap: { configMap: files } }),
    remoteConfigStatus: state.configStatus,
    packageStatuses: state.packageStatuses,
    connectionSettingsStatus: state.connectionStatus,
    availableComponents: ifReports('AvailableComponents', { hash: Buffer.from('sample'), components }),
    customCapabilities: state.customCapabilities && { capabilities: state.customCapabilities },
  };
}

export class Agent {
  /** Called before an offer is applied, so that a test can change the outcome. */
  beforeOffer = () => {};
  #offer;
  #server;
  #socket;
  #timer;
  #requests = Promise.resolve();
  #replied = false;

  /** `error` fails every offer, and `stalled` leaves it applying. */
  constructor(state) {
    const host = `host-${String(state.n).padStart(2, '0')}.eu.example.net`;
    this.state = { version: '0.149.0', host, capabilities: SUPERVISOR, healthy: true, files: {}, downloads: {}, localConfig: '', startedAt: Date.now() - 86_400_000, sequence: 0, ...state };
  }

  /** Resolves when the server has replied. */
  async connect(server) {
    this.#server = server;
    this.#replied = false;
    this.#timer = setInterval(() => this.update(), this.state.http ? POLL_MS : HEARTBEAT_MS);
    if (this.state.http) this.update();
    else this.#dial();
    await until(`a reply to agent ${this.state.n}`, () => this.#replied);
  }

  close() {
    clearInterval(this.#timer);
    this.#socket?.terminate();
    this.#socket = null;
  }

  /** Changes the state and reports it. */
  update(change = {}) {
    this.send(fullState(Object.assign(this.state, change)));
  }

  /** Finishes applying the configuration that a stalled agent was offered. */
  resume() {
    this.state.stalled = false;
    this.#applyConfig(this.#offer);
    this.update();
  }

  /** Without parts, this is a heartbeat. */
  send(parts = {}) {
    const { state } = this;
    const capabilities = state.capabilities.reduce((bits, name) => bits | BITS[`AgentCapabilities_${name}`], 0);
    const instanceUid = Buffer.from(uidOf(state.n).replaceAll('-', ''), 'hex');
    const body = Buffer.from(AgentToServer.encode(AgentToServer.fromObject({ instanceUid, sequenceNum: state.sequence++, capabilities, ...parts })).finish());
    // The next poll makes up for a failed one.
    if (state.http) this.#requests = this.#requests.then(() => this.#post(body)).catch(() => {});
    else if (this.#socket?.readyState === WebSocket.OPEN) this.#socket.send(Buffer.concat([Buffer.of(0), body]));
  }

  #dial() {
    const { token, cert, key } = this.state;
    const socket = new WebSocket(this.#server.opamp, { headers: { authorization: `Bearer ${token}` }, ca: this.#server.ca, cert, key, perMessageDeflate: false });
    this.#socket = socket;
    socket.on('open', () => this.update());
    socket.on('message', (frame) => socket === this.#socket && this.#receive(frame.subarray(1)));
    socket.on('error', (error) => socket === this.#socket && console.error(`agent ${this.state.n}: ${error.message}`));
  }

  async #post(body) {
    const response = await fetch(this.#server.opamp, { method: 'POST', body, headers: { authorization: `Bearer ${this.state.token}`, 'content-type': 'application/x-protobuf' } });
    if (response.ok) this.#receive(Buffer.from(await response.arrayBuffer()));
  }

  #receive(bytes) {
    const message = ServerToAgent.toObject(ServerToAgent.decode(bytes), { longs: Number, bytes: String });
    this.#replied = true;
    if (message.remoteConfig) this.#applyConfig(message.remoteConfig);
    if (message.remoteConfig || message.flags) this.update();
    if (message.command) this.update({ startedAt: Date.now() });
    if (message.customMessage) this.#respond(message.customMessage);
    if (message.packagesAvailable) void this.#install(message.packagesAvailable);
    if (message.connectionSettings) this.#applyConnectionSettings(message.connectionSettings);
  }

  /** Echoes the message. A request for output gets `state.output` after its ID. */
  #respond(customMessage) {
    const response = customMessage.capability === OUTPUT && { type: 'response', data: Buffer.concat([Buffer.from(customMessage.data, 'base64'), Buffer.from(this.state.output)]) };
    this.send({ customMessage: { ...customMessage, ...response } });
  }

  async #install({ packages = {}, allPackagesHash }) {
    this.beforeOffer();
    const statuses = {};
    for (const [name, { version, hash, file }] of Object.entries(packages)) {
      const offered = { ...this.state.packageStatuses?.packages[name], name, serverOfferedVersion: version, serverOfferedHash: hash };
      try {
        if (this.state.error) throw new Error(this.state.error);
        const response = await fetch(file.downloadUrl, { headers: headersOf(file) });
        if (!response.ok) throw new Error(`download failed: HTTP ${response.status}`);
        this.state.downloads[name] = await response.text();
        statuses[name] = { ...offered, status: INSTALLED, errorMessage: '', agentHasVersion: version, agentHasHash: hash };
      } catch (error) {
        statuses[name] = { ...offered, status: INSTALL_FAILED, errorMessage: error.message };
      }
    }
    this.update({ packageStatuses: { packages: statuses, serverProvidedAllPackagesHash: allPackagesHash } });
  }

  /** Reconnects with any new credential. Offered endpoints are recorded but never contacted. */
  #applyConnectionSettings(offer) {
    const { state } = this;
    const token = headersOf(offer.opamp).authorization?.replace('Bearer ', '') ?? state.token;
    const cert = decode(offer.opamp?.certificate?.cert) || state.cert;
    const key = decode(offer.opamp?.certificate?.privateKey) || state.key;
    const changed = token !== state.token || cert !== state.cert;
    Object.assign(state, { token, cert, key, connectionSettings: offer, connectionStatus: { lastConnectionSettingsHash: offer.hash, status: APPLIED } });
    if (!changed || state.http) return this.update();
    const socket = this.#socket;
    socket.once('close', () => socket === this.#socket && this.#dial()).close();
  }

  #applyConfig({ config, configHash }) {
    this.#offer = { config, configHash };
    this.beforeOffer();
    const files = mapValues(config?.configMap ?? {}, ({ body }) => decode(body));
    const { error, stalled } = this.state;
    const status = error ? FAILED : stalled ? APPLYING : APPLIED;
    this.state.configStatus = { lastRemoteConfigHash: configHash, status, errorMessage: error };
    if (status === APPLIED) this.state.files = files;
  }
}
