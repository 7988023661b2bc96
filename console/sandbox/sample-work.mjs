// Sample builds, jobs, images, backups and a host upgrade, in a project "blog" on the host eu-1.
import { createHash } from 'node:crypto';
import { deploy } from './sample-hosts.mjs';

const sha256 = (bytes) => createHash('sha256').update(bytes).digest('hex');
const ON_EU_1 = 'deploy: {placement: {constraints: [node.hostname == eu-1]}}';

export const BLOG = `services:
  app:
    image: ghost:6
    volumes: [content:/var/lib/ghost/content]
    ${ON_EU_1}
    x-muster:
      jobs:
        digest: {command: ./send-digest, schedule: "30 6 29 2 *", timezone: Europe/Berlin}
volumes:
  content:
`;

/** The start of an x86-64 ELF file, and a signature that is well-formed. Simulated hosts verify neither. */
export const AGENT = Buffer.from(`7f454c46${'00'.repeat(14)}3e00`, 'hex');
export const SIGNATURE = `untrusted comment: sample\n${btoa('ED'.padEnd(74, '0'))}\ntrusted comment: sample\n${btoa('0'.repeat(64))}\n`;

export async function startBuild(sandbox) {
  const text = `services:\n  api:\n    build: https://git.example.net/blog/api.git\n    ${ON_EU_1}\n`;
  const [{ id }] = (await sandbox.api('POST', '/projects/blog/builds', { files: [{ name: 'compose.yaml', text }] })).items;
  const { host } = await sandbox.waitFor(`/tasks/${id}`, (task) => task.host);
  return { id, tasks: sandbox.host(host).tasks };
}

/** Pushes an image without layers, as `docker push` would, and returns its digest. */
export async function pushImage(sandbox, repository, tag) {
  const { token } = await sandbox.api('POST', '/api-tokens', { label: 'ci', role: 'operator' });
  const config = JSON.stringify({ architecture: 'amd64', os: 'linux', tag });
  const [digest, mediaType] = [`sha256:${sha256(config)}`, 'application/vnd.oci.image.manifest.v1+json'];
  const manifest = { schemaVersion: 2, mediaType, config: { mediaType: 'application/vnd.oci.image.config.v1+json', digest, size: config.length }, layers: [] };
  for (const [method, path, type, body] of [['POST', `blobs/uploads/?digest=${digest}`, 'application/octet-stream', config], ['PUT', `manifests/${tag}`, mediaType, JSON.stringify(manifest)]]) {
    const response = await fetch(`${sandbox.server.console}/v2/${repository}/${path}`, { method, body, headers: { authorization: `Basic ${btoa(`token:${token}`)}`, 'content-type': type } });
    if (!response.ok) throw new Error(`push failed: ${await response.text()}`);
  }
  return `sha256:${sha256(JSON.stringify(manifest))}`;
}

async function seed(sandbox) {
  await deploy(sandbox, 'blog', BLOG);
  const { tasks } = sandbox.host('eu-1');
  for (const [run, outcome] of [[{ job: 'digest' }, { exit_code: 0 }], [{ command: ['ghost', 'doctor'] }, { status: 'failed', exit_code: 2 }]]) {
    const { id } = await sandbox.api('POST', '/projects/blog/services/app/runs', run);
    await tasks.finish(id, outcome);
    await sandbox.waitFor(`/tasks/${id}`, (task) => task.finished_at);
  }
  const build = await startBuild(sandbox);
  await build.tasks.print(build.id, '#1 [internal] load git source\n#1 DONE 0.8s\n\n#5 [build 2/4] COPY go.mod go.sum ./\n#5 CACHED\n\n#6 [build 3/4] RUN go build ./cmd/api\n');
  await pushImage(sandbox, 'blog/theme', '2.1.0');
  const volume = { project: 'blog', volume: 'content' };
  await sandbox.api('PUT', '/backup-schedules', { ...volume, cron: '0 3 1 * *', retention: { last: 7, daily: 0, weekly: 4, monthly: 0 } });
  await sandbox.waitFor(`/backups/${(await sandbox.api('POST', '/backups', volume)).id}`, ({ state }) => state === 'succeeded');
  await sandbox.api('PUT', `/agent-binaries/${sha256(AGENT)}`, AGENT);
  await sandbox.api('POST', '/host-upgrades', { binaries: [{ arch: 'x86_64', sha256: sha256(AGENT), signature: SIGNATURE }] });
  return { build: build.id };
}

const seeded = new WeakMap();

/** Adds the sample once per sandbox. */
export function addWork(sandbox) {
  if (!seeded.has(sandbox)) seeded.set(sandbox, seed(sandbox));
  return seeded.get(sandbox);
}
