// A simulated host agent without a container engine: replicas are healthy as soon as they are desired. An image whose
// name contains "no-such" cannot be pulled, and one with "beta" never passes its health check, so it fails only at its
// x-muster.deadline. One with "needs-key" crashes unless its replica has API_KEY.
import { stripVTControlCharacters } from 'node:util';
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import WebSocket from 'ws';
import { HostTasks } from './host-tasks.mjs';
import { until } from './server.mjs';

/** The server places nothing on a host whose agent is two releases behind it. */
export const VERSION = /^version = "(.*)"/m.exec(readFileSync(new URL('../../Cargo.toml', import.meta.url), 'utf8'))[1];

export const GIB = 2 ** 30;
const METRICS_MS = 5000;
const MISSING_KEY = { state: 'restarting', restarts: 5, exit_code: 1, last_log_lines: ['Error: API_KEY is not set', '    at start (server.js:12)'] };
const now = () => new Date().toISOString();
const digest = (text, encoding) => createHash('sha256').update(text).digest(encoding);

function facts({ name, os, engine, diskFree }) {
  const docker = { version: engine, api_min: '1.24', api_max: '1.51', api: '1.51', storage_driver: 'overlay2', firewall_backend: 'iptables', cgroup_version: '2', live_restore: true, root_dir: '/var/lib/docker', host_access: true };
  const disk = [{ mount: '/var/lib/docker', total_bytes: 160 * GIB, free_bytes: diskFree, fs: 'ext4' }];
  const network = { public_ips: [`192.0.2.${name.replace(/\D/g, '') || 100}`], wg: { mode: 'userspace' }, ingress: true };
  return { hostname: name, kernel: '6.12.48', arch: 'x86_64', os_release: os, cpu_count: 4, memory_bytes: 16 * GIB, disk, ...network, telemetry: true, docker: engine ? docker : undefined };
}

const identity = ({ name }) => ({ machine_id: `machine-${name}`, instance_id: `instance-${name}`, wg_public_key: digest(name, 'base64') });

const resolve = (tags, image) => tags?.[image.split('/').at(-1)];

function replicaReport(spec, { faults, startedAt, tags }) {
  const { replica_id, service_id, release_id, spec_hash, image } = spec;
  const created = { replica_id, service_id, release_id, spec_hash, health: 'none', oom_killed: false, restarts: 0, container_id: digest(replica_id, 'hex') };
  if (image.ref.includes('no-such')) return { ...created, container_id: null, state: 'failed', last_error: `pull access denied for ${image.ref}` };
  if (spec.desired !== 'running') return { ...created, state: 'exited' };
  const running = { ...created, state: 'running', health: 'healthy', started_at: startedAt, ip: spec.networks?.[0]?.ip };
  if (image.ref.includes('beta')) return { ...running, state: 'unhealthy', health: 'unhealthy', last_error: 'GET /healthz returned 500' };
  if (image.ref.includes('needs-key') && !JSON.stringify(spec).includes('API_KEY')) return { ...created, ...MISSING_KEY };
  const pulled = resolve(tags, image.ref);
  return { ...running, resolved_image: pulled && { digest: image.digest ?? pulled }, ...faults[replica_id] };
}

function meshLink({ host_id, endpoints }, { linkState = 'up', samples }) {
  return { host_id, state: linkState, endpoint: endpoints?.[0], rtt_us: linkState === 'up' ? 420 : null, rx_bytes: samples * 4e5, tx_bytes: samples * 3e5 };
}

const matches = (query, line) => query.replica_ids.includes(line.replica_id) && stripVTControlCharacters(line.text).toLowerCase().includes(query.contains?.toLowerCase() ?? '')
  && line.ts_us >= (query.since_us ?? 0) && line.ts_us <= (query.until_us ?? Infinity);

export class Host {
  tasks = new HostTasks((type, data) => this.#send(type, data));
  #server;
  #socket;
  #timer;
  #online = false;
  #subscriptions = new Map();

  /**
   * `faults` overrides replica reports by ID. A `stalled` host does not apply its desired state. `upgrade` is how upgrades end.
   * `tags` has the registry's digests by "name:tag", and `canaries` the requests by stage ID. With `listsVolumes`, it sends an inventory.
   */
  constructor(state) {
    const hardware = { cpu: 0.31, memoryFree: 9 * GIB, diskFree: 92 * GIB };
    this.state = { os: 'Debian GNU/Linux 13 (trixie)', engine: '29.1.3', version: VERSION, ...hardware, startedAt: now(), replicas: [], faults: {}, lines: [], samples: 0, ...state };
  }

  async join(url, token) {
    const body = JSON.stringify({ join_token: token, ...identity(this.state), facts: facts(this.state) });
    const response = await fetch(`${url}/api/agent/v1/join`, { method: 'POST', headers: { 'content-type': 'application/json' }, body });
    if (!response.ok) throw new Error(`join failed: ${await response.text()}`);
    this.state.token = (await response.json()).host_token;
  }

  async connect(server) {
    this.#server = server;
    this.#socket = new WebSocket(`${server.console}/api/agent/v1/connect`, 'hostagent.v1', { headers: { authorization: `Bearer ${this.state.token}` }, ca: server.ca, perMessageDeflate: false });
    this.#socket.on('open', () => this.#hello());
    this.#socket.on('message', (frame) => this.#receive(JSON.parse(frame)));
    this.#socket.on('error', (error) => console.error(`host ${this.state.name}: ${error.message}`));
    await until(`host ${this.state.name} to connect`, () => this.#online);
    this.#timer = setInterval(() => this.#metrics(), METRICS_MS);
  }

  close() {
    clearInterval(this.#timer);
    this.#online = false;
    this.#subscriptions.clear();
    this.#socket?.terminate();
  }

  /** Changes the state and reports it. */
  update(change = {}) {
    Object.assign(this.state, change);
    this.#metrics();
    this.#apply();
  }

  /** Appends to a replica's output. */
  print(replica_id, texts, stream = 'out') {
    const first = Math.max(Date.now() * 1000, (this.state.lines.at(-1)?.ts_us ?? 0) + 1);
    const lines = texts.map((text, index) => ({ ts_us: first + index, replica_id, stream, text, partial: false }));
    this.state.lines.push(...lines);
    for (const subscription of this.#subscriptions.values()) this.#stream(subscription, lines);
  }

  /** Appends to the host log. */
  log(level, source, text) {
    this.state.logSequence = (this.state.logSequence ?? 0) + 1;
    this.#send('host_logs_tail', { seq: this.state.logSequence, lines: [{ ts_us: Date.now() * 1000, level, source, text }] });
  }

  #send(type, data, re) {
    this.#socket.send(JSON.stringify({ type, re, data }));
  }

  #hello() {
    const { state } = this;
    this.#send('hello', {
      protocol: { major: 1, minor: 0 }, features: ['logs', 'log_ignore_case', 'builds', 'jobs', 'upgrade', 'image_check', 'ready_ports'],
      agent: { version: state.version, arch: 'x86_64', os: 'linux', started_at: state.startedAt },
      identity: { ...identity(state), boot_id: 'boot-1', session_secret_prev: state.secret }, time_at: now(), facts: facts(state),
      epoch: state.desired?.epoch, generation: state.desired?.generation ?? 0, section_hashes: {}, from_cache: false,
      replicas: state.replicas.map((spec) => replicaReport(spec, state)), replicas_known: true, foreign: { containers: 0, networks: 0, ports: [] },
    });
  }

  #receive({ type, id, data }) {
    switch (type) {
      case 'hello_ack':
        this.#online = true;
        // CPU usage is the difference between two samples.
        this.#metrics();
        return this.update({ secret: data.session_secret });
      case 'desired_state':
        return this.update({ desired: data });
      case 'ping':
        return this.#send('pong', { ...data, reconcile_lag_ms: 0 });
      case 'logs_query':
        return this.#send('logs_result', { query_id: data.query_id, seq: 0, lines: this.state.lines.filter((line) => matches(data, line)).slice(-data.limit), eof: true }, id);
      case 'logs_subscribe':
        this.#subscriptions.set(data.subscription_id, data);
        return this.#stream(data, this.state.lines, data.tail || (data.since_us ? Infinity : 0));
      case 'logs_unsubscribe':
        return this.#subscriptions.delete(data.subscription_id);
      case 'build':
      case 'job':
        return this.tasks.start(type, data, this.#server, this.state.token);
      case 'build_cancel':
      case 'job_cancel':
        return this.tasks.finish(data.id, { status: 'cancelled' });
      case 'upgrade':
        return this.#send('upgrade_status', { upgrade_id: data.upgrade_id, phase: 'upgraded', version: VERSION.replace(/\d+$/, (patch) => Number(patch) + 1), ...this.state.upgrade });
      case 'image_check': {
        const found = resolve(this.state.tags, data.image);
        return this.#send('image_checked', { image: data.image, digest: found, error: found ? '' : 'manifest unknown' }, id);
      }
      case 'error':
        return console.error(`host ${this.state.name} received ${JSON.stringify(data)}`);
    }
  }

  #stream(subscription, candidates, limit = Infinity) {
    // As on a real host, only the last lines are searched.
    const lines = candidates.filter((line) => subscription.replica_ids.includes(line.replica_id)).slice(-limit).filter((line) => matches(subscription, line));
    if (limit === 0 || lines.length === 0) return;
    subscription.seq = (subscription.seq ?? 0) + 1;
    this.#send('log_lines', { subscription_id: subscription.subscription_id, seq: subscription.seq, lines, dropped: 0 });
  }

  #apply() {
    const { state } = this;
    if (state.stalled || !state.desired) return;
    const { epoch, generation, section_hashes, replicas: specs = [] } = state.desired;
    const removed = state.replicas.map((spec) => spec.replica_id).filter((id) => !specs.some((spec) => spec.replica_id === id));
    const items = specs.filter((spec) => state.faults[spec.replica_id]).map((spec) => ({
      section: 'replicas', id: spec.replica_id, name: `${spec.project}/${spec.service}-${spec.number}`, state: 'failed', error: state.faults[spec.replica_id].last_error, attempts: 1,
    }));
    const sections = Object.fromEntries(Object.entries(section_hashes).map(([section, hash]) => [section, { ok: true, hash }]));
    state.replicas = specs;
    const replicas = specs.map((spec) => replicaReport(spec, state));
    const listed = state.listsVolumes && { left_volumes: [], inventory: { volumes: state.desired.volumes?.map(({ name }) => name) } };
    this.#send('state_applied', { epoch, generation, result: items.length > 0 ? 'partial' : 'applied', sections, items, replicas, removed, ...listed, duration_ms: 1 });
    this.#send('ingress_status', { backends: [], access_rules: true, canaries: state.canaries ?? {} });
    // No CA is contacted: an order fails unless the state holds a certificate to answer it with.
    for (const { cert_id, name } of state.desired.ingress?.acme?.orders ?? []) {
      if (state.certificate) this.#send('cert_issued', { cert_id, ...state.certificate });
      else this.#send('cert_failed', { cert_id, code: 'dns_mismatch', message: `DNS points to another address: ${name} resolves to 198.51.100.7` });
    }
  }

  #metrics() {
    const { state } = this;
    const seq = ++state.samples;
    const { disk, docker, memory_bytes } = facts(state);
    this.#send('metrics', {
      seq, at: now(), dropped_before: 0, engine: { containers: state.replicas.length, up: Boolean(docker), facts: docker },
      host: {
        cpu_busy_us: Math.round(seq * 2e7 * state.cpu), cpu_total_us: seq * 2e7, load1: 4 * state.cpu, mem_total_bytes: memory_bytes, mem_available_bytes: state.memoryFree,
        swap_used_bytes: 0, disk: disk.map((mount) => ({ ...mount, inodes_total: 1e6, inodes_free: 9e5 })), net: [],
      },
      mesh: { backend: 'userspace', links: state.desired?.peers?.map((peer) => meshLink(peer, state)) },
      agent: { rss_bytes: 2e7, cpu_us: seq * 5e4, reconciles: seq, reconciles_with_changes: 1, reconcile_last_us: 900, connects: 1 },
      replicas: state.replicas.map(({ replica_id }) => ({ replica_id, cpu_us: seq * 1e6, mem_bytes: GIB / 16, mem_limit_bytes: 0, rx_bytes: 0, tx_bytes: 0, pids: 4 })),
    });
  }
}
