// Whether the overview shows the first-Collector checklist, and which agent it follows. Both are kept in this browser.

const KEY = 'muster.checklist';

function stored(): string | null {
  try {
    return localStorage.getItem(KEY);
  } catch {
    return null;
  }
}

class Checklist {
  /** null before it began, then 'open', the agent's ID, and finally 'closed'. */
  #state = $state(stored());
  readonly open = $derived(this.#state !== null && this.#state !== 'closed');
  readonly agent = $derived(this.open && this.#state !== 'open' ? this.#state : null);

  /** Does nothing once it was begun or dismissed. */
  begin(): void {
    if (this.#state === null) this.#set('open');
  }

  follow(uid: string | null): void {
    this.#set(uid ?? 'open');
  }

  close(): void {
    this.#set('closed');
  }

  #set(state: string): void {
    this.#state = state;
    try {
      localStorage.setItem(KEY, state);
    } catch {
      // Without storage it lasts until the page is reloaded.
    }
  }
}

export const checklist = new Checklist();
