// The variables in a text field. The server parses them, so the console and the CLI cannot disagree.
import { Answer } from './answer.svelte';
import type { Version } from './api';
import { formatDotenv, type Variables } from './dotenv';
import { services } from './services';
import { Submission } from './submission.svelte';
import { describeChanges, variableChanges } from './variables';

interface Parsed {
  values: Variables;
  error: string | null;
}

export const parseVariables = async (text: string): Promise<Parsed> => (text.trim() === '' ? { values: {}, error: null } : services.parseVariables(text));

/** Call it while a component initialises. `current` is null until the present text has been parsed. */
export function parsedVariables(text: () => string): { readonly current: Parsed | null } {
  const answer = new Answer(text, parseVariables);
  return {
    get current() {
      return answer.error ? { values: {}, error: answer.error.message } : answer.value;
    },
  };
}

/** Stored variables while they are edited as text. `shown` are those in the text, and `own` those that can be removed. */
export class VariablesForm<Stored extends { own: Variables; shown: Variables; version: Version }> {
  text = $state('');
  stored = $state.raw<Stored>();
  readonly loading = new Submission();
  readonly parsed = parsedVariables(() => this.text);
  readonly values = $derived(this.parsed.current?.error === null ? this.parsed.current.values : null);
  readonly changes = $derived(this.stored && this.values ? variableChanges(this.stored.shown, this.values, this.stored.own) : {});
  readonly description = $derived(describeChanges(this.changes));

  constructor(load: () => Promise<Stored>) {
    void this.loading.run(async () => {
      this.stored = await load();
      this.text = formatDotenv(this.stored.shown);
    });
  }

  get why(): string | null {
    if (!this.stored) return this.loading.error ? 'The variables are unavailable.' : 'Loading variables.';
    if (!this.parsed.current) return 'Reading the variables.';
    if (this.parsed.current.error) return 'Fix the variables.';
    return this.description ? null : 'No changes yet.';
  }
}
