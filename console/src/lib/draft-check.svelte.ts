// Asks the server what is wrong with a draft, a little after the last letter, and drops answers to older questions.
import { configs, type DraftFile, type Problem } from './configs';
import { Debounced } from './debounced';

export class DraftCheck extends Debounced {
  problems = $state.raw<Problem[]>([]);
  state = $state<'checked' | 'checking' | 'unchecked' | 'empty'>('checking');
  readonly #request: typeof configs.check;

  constructor(request: typeof configs.check = configs.check) {
    super();
    this.#request = request;
  }

  /** Whether there is something that keeps the draft from being saved. */
  get broken(): boolean {
    return this.problems.some((one) => one.severity === 'error');
  }

  soon(files: DraftFile[]): void {
    this.end();
    // Nothing is there that could be wrong yet.
    if (files.every((file) => file.body.trim() === '')) {
      [this.problems, this.state] = [[], 'empty'];
      return;
    }
    this.state = 'checking';
    this.ask(() => this.#request(files), ({ value }) => {
      if (value) this.problems = value.problems;
      this.state = value ? 'checked' : 'unchecked';
    });
  }
}
