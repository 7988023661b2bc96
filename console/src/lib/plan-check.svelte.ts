// Asks the server what a deployment would do, a little after the last letter, and drops answers to older questions.
import { services, type Wish } from './services';
import { outlookOf, outlookOfError, type Outlook } from './wish';

const PAUSE_MS = 400;
const NOTHING: Outlook = { plan: null, problems: [], faults: [], error: null };

export class PlanCheck {
  outlook = $state.raw<Outlook>(NOTHING);
  state = $state<'checked' | 'checking' | 'unchecked' | 'empty'>('empty');
  readonly #ask: typeof services.plan;
  #turn = 0;
  #timer: ReturnType<typeof setTimeout> | undefined;

  constructor(ask: typeof services.plan = services.plan) {
    this.#ask = ask;
  }

  soon(project: string, wish: Wish | null): void {
    const turn = ++this.#turn;
    clearTimeout(this.#timer);
    if (!wish || project === '') {
      this.outlook = NOTHING;
      this.state = 'empty';
      return;
    }
    this.state = 'checking';
    this.#timer = setTimeout(() => void this.#run(turn, project, wish), PAUSE_MS);
  }

  end(): void {
    this.#turn += 1;
    clearTimeout(this.#timer);
  }

  async #run(turn: number, project: string, wish: Wish): Promise<void> {
    const outlook = await this.#ask(project, wish).then(outlookOf, outlookOfError);
    if (turn !== this.#turn) return;
    this.outlook = outlook;
    this.state = outlook.error ? 'unchecked' : 'checked';
  }
}
