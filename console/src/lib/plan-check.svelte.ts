// Asks the server what a deployment would do, a little after the last letter, and drops answers to older questions.
import { Debounced } from './debounced';
import { services, type Wish } from './services';
import { outlookOf, outlookOfError, type Outlook } from './wish';

const NOTHING: Outlook = { plan: null, problems: [], faults: [], error: null };

export class PlanCheck extends Debounced {
  outlook = $state.raw<Outlook>(NOTHING);
  state = $state<'checked' | 'checking' | 'unchecked' | 'empty'>('empty');
  readonly #request: typeof services.plan;

  constructor(request: typeof services.plan = services.plan) {
    super();
    this.#request = request;
  }

  soon(project: string, wish: Wish | null): void {
    this.end();
    if (!wish || project === '') {
      this.outlook = NOTHING;
      this.state = 'empty';
      return;
    }
    this.state = 'checking';
    this.again(project, wish);
  }

  /** The last plan stands until the answer arrives, so that news from the server disables no button under the pointer. */
  again(project: string, wish: Wish): void {
    this.ask(() => this.#request(project, wish), ({ value, error }) => {
      this.outlook = error ? outlookOfError(error) : outlookOf(value);
      this.state = this.outlook.error ? 'unchecked' : 'checked';
    });
  }
}
