// The figures of the overview, kept fresh by events. One request at a time and at most one in two seconds, however many
// agents change.
import { api, type Overview } from './api';
import { live } from './live.svelte';
import type { Schema } from './openapi';
import { Paced } from './paced';
import { session } from './session.svelte';

class Fleet {
  overview = $state<Overview | null>(null);
  readonly #paced = new Paced(2000, async () => void (this.overview = await api.overview()), 15_000);
  readonly #scopedHosts = new Paced(2000, async () => void (session.hosts = (await api.get<{ items: Schema['Host'][] }>('/hosts')).items.map(({ name }) => name)));

  /** Starts following; the returned function stops it. */
  follow(): () => void {
    this.#paced.soon();
    const leave = (['agents', 'assignments'] as const).map((topic) => live.listen(() => this.#paced.soon(), topic));
    if (session.scope?.hosts?.length) {
      this.#scopedHosts.soon();
      leave.push(live.listen(() => this.#scopedHosts.soon(), 'hosts'));
    }
    return () => {
      for (const one of leave) one();
      this.#paced.stop();
      this.#scopedHosts.stop();
    };
  }

  refresh(): void {
    this.#paced.soon();
  }
}

export const fleet = new Fleet();
