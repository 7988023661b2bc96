// The server's answer to what a form holds now, such as its plan. It is requested once the typing pauses, and an answer to
// earlier input is never shown.
import { Debounced, type Outcome } from './debounced';

const DEBOUNCE_MS = 250;

export class Answer<Question, Value> {
  readonly #question: () => Question | null;
  /** As text, so that a refresh of the page's data does not ask the same question again. */
  readonly #key = $derived.by(() => JSON.stringify(this.#question()));
  #last = $state.raw<({ key: string } & Outcome<Value>) | null>(null);
  readonly #current = $derived(this.#last?.key === this.#key ? this.#last : null);
  readonly value = $derived(this.#current?.value ?? null);
  readonly error = $derived(this.#current?.error ?? null);
  readonly isPending = $derived(this.#key !== 'null' && !this.#current);

  /** Call it while a component initialises. `question` returns JSON, or null while there is nothing to ask. */
  constructor(question: () => Question | null, ask: (question: Question) => Promise<Value>) {
    this.#question = question;
    const request = new Debounced();
    let delay = 0;
    $effect(() => {
      const key = this.#key;
      this.#last = null;
      if (key !== 'null') request.ask(() => ask(JSON.parse(key) as Question), (outcome) => (this.#last = { key, ...outcome }), delay);
      delay = DEBOUNCE_MS;
      return () => request.end();
    });
  }
}
