// The key that signs Collector upgrades. Its secret half stays in this browser and in a file, so a stolen server or backup
// cannot sign. The server only remembers the public half, so that a team's install commands all carry the same one.
import { api, type Version } from './api';
import { download } from './export';
import { generateKey, publicKeyIn, publicKeyOf, secretKeysIn } from './minisign';
import type { Schema } from './openapi';
import { session } from './session.svelte';

const PASTED = 'muster.package-key';
const SECRETS = 'muster.signing-keys';
const PATH = '/package-key';

function stored(name: string): string {
  try {
    return localStorage.getItem(name) ?? '';
  } catch {
    return '';
  }
}

function store(name: string, value: string): void {
  try {
    localStorage.setItem(name, value);
  } catch {
    // Without storage it lasts until the page is reloaded.
  }
}

class PackageKey {
  #text = $state(stored(PASTED));
  /** Newest first. None is ever dropped, because Collectors may trust it. */
  secrets = $state.raw(secretKeysIn(stored(SECRETS)));
  #version: Version;
  team = $state<string | null>(null);
  /** A key of the user's own, whose packages are signed elsewhere. */
  readonly pasted = $derived(publicKeyIn(this.#text));
  /** The public key for install commands. */
  readonly key = $derived(this.pasted ?? this.team ?? this.secrets.map(publicKeyOf)[0] ?? null);
  /** Its secret half, if this browser has it. */
  readonly secret = $derived(this.secrets.find((one) => publicKeyOf(one) === this.key));

  get text(): string {
    return this.#text;
  }

  set text(text: string) {
    this.#text = text;
    store(PASTED, this.pasted ?? '');
  }

  async load(): Promise<void> {
    const { public_key, etag } = await api.versioned<Schema['PackageKey']>(PATH);
    this.team = public_key;
    this.#version = etag;
    // Another tab may have made one.
    this.add([]);
  }

  /** Makes a key if there is none. A browser without Ed25519 stays without. */
  async ensure(): Promise<void> {
    await this.load();
    if (!this.key) this.add(await generateKey().then((secret) => [secret], () => []));
  }

  add(secrets: string[]): void {
    this.secrets = [...secrets, ...this.secrets, ...secretKeysIn(stored(SECRETS))].filter((one, at, all) => all.indexOf(one) === at);
    store(SECRETS, this.secrets.join('\n'));
  }

  /** A key becomes the team's only once a file of it exists. */
  async save(secret: string): Promise<void> {
    download('muster-signing.key', 'application/octet-stream', `untrusted comment: minisign secret key for Collector upgrades\n${secret}\n`);
    if (session.whyNot('admin') || this.team === publicKeyOf(secret)) return;
    await api.write('PUT', PATH, { public_key: publicKeyOf(secret) }, this.#version).finally(() => this.load());
  }

  async replace(): Promise<void> {
    const secret = await generateKey();
    this.add([secret]);
    await this.save(secret);
  }
}

export const packageKey = new PackageKey();
