// Sends a request once the typing pauses, and drops the answer if the input has changed since.
import { asApiError, type ApiError } from './api';

export type Outcome<Value> = { value: Value; error?: undefined } | { value?: undefined; error: ApiError };

export async function outcomeOf<Value>(request: () => Promise<Value>): Promise<Outcome<Value>> {
  try {
    return { value: await request() };
  } catch (cause) {
    return { error: asApiError(cause) };
  }
}

export class Debounced {
  #timer: ReturnType<typeof setTimeout> | undefined;

  ask<Value>(request: () => Promise<Value>, show: (outcome: Outcome<Value>) => void, pauseMs = 400): void {
    this.end();
    const timer = setTimeout(async () => {
      const outcome = await outcomeOf(request);
      if (timer === this.#timer) show(outcome);
    }, pauseMs);
    this.#timer = timer;
  }

  end(): void {
    clearTimeout(this.#timer);
    this.#timer = undefined;
  }
}
