// Something read from the server and read again when a hint says that it may have changed. What is shown stays while it
// is read anew, and also when that fails: then the error stands beside it.
import type { ApiError } from './api';
import { outcomeOf } from './debounced';
import { live, type Live, type Topic } from './live.svelte';
import { Paced } from './paced';

export class Watched<T> {
  value = $state.raw<T | null>(null);
  error = $state.raw<ApiError | null>(null);
  readonly #read: () => Promise<T>;
  readonly #paced: Paced;
  readonly #live: Live;
  #left = false;
  #asked = 0;
  #answered = 0;

  constructor(read: () => Promise<T>, { gapMs = 500, repeatMs = 30_000, from = live }: { gapMs?: number; repeatMs?: number; from?: Live } = {}) {
    this.#read = read;
    this.#live = from;
    this.#paced = new Paced(gapMs, () => this.now(), repeatMs);
  }

  /** Reads at once, then on hints about the topics; a topic with an id only on hints about that one. */
  follow(...topics: (Topic | [Topic, string])[]): () => void {
    this.#left = false;
    this.#paced.soon();
    const leave = topics.map((wanted) => {
      const [topic, id] = typeof wanted === 'string' ? [wanted, null] : wanted;
      return this.#live.listen((ids) => {
        if (id === null || ids === null || ids.includes(id)) this.#paced.soon();
      }, topic);
    });
    if (topics.length === 0) leave.push(this.#live.listen(() => this.#paced.soon(), null));
    return () => {
      this.#left = true;
      for (const one of leave) one();
      this.#paced.end();
    };
  }

  /** Does nothing once the page is left: a late answer must not start polling again. */
  soon(): void {
    if (!this.#left) this.#paced.soon();
  }

  /** A read that began before a save can end after the one that followed it, and must not bring the old version back. */
  async now(): Promise<void> {
    const turn = ++this.#asked;
    const outcome = await outcomeOf(this.#read);
    if (turn < this.#answered) return;
    this.#answered = turn;
    if (!outcome.error) this.value = outcome.value;
    this.error = outcome.error ?? null;
  }
}
