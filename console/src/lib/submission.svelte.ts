// The state of a form's or a button's request. It runs one at a time, so a second click sends nothing.
import { asApiError, type ApiError } from './api';
import { live } from './live.svelte';

export class Submission {
  busy = $state(false);
  error = $state.raw<ApiError | null>(null);

  /** Returns whether the request ran and succeeded. */
  async run(request: () => unknown): Promise<boolean> {
    if (this.busy) return false;
    this.busy = true;
    this.error = null;
    try {
      await request();
    } catch (cause) {
      this.error = asApiError(cause);
      // Not every change has an event, and the page must show what the request conflicts with.
      if (this.error.status === 412) live.tellAll();
    }
    this.busy = false;
    return this.error === null;
  }
}
