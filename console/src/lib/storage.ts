// What the console keeps in the browser for the signed-in user. Storage may be full or forbidden, so nothing here throws.

/** `sessionStorage` belongs to one tab. */
type Area = 'localStorage' | 'sessionStorage';

const AREAS: Area[] = ['localStorage', 'sessionStorage'];
const PREFIX = 'muster.';
/** These belong to the browser. A signing key may have no other copy, and Collectors trust it. */
const SHARED = ['theme', 'session', 'package-key', 'signing-keys'].map((key) => PREFIX + key);

export function readStored<T>(area: Area, key: string): T | null {
  try {
    return JSON.parse(window[area].getItem(PREFIX + key) ?? 'null') as T | null;
  } catch {
    return null;
  }
}

/** Null removes the entry. Returns whether the browser took it. */
export function store(area: Area, key: string, value: unknown): boolean {
  try {
    if (value === null) window[area].removeItem(PREFIX + key);
    else window[area].setItem(PREFIX + key, JSON.stringify(value));
    return true;
  } catch {
    return false;
  }
}

/** Calls the listener when another tab changes the entry. */
export function onStored(key: string, listener: () => void): void {
  window.addEventListener('storage', (event) => event.key === PREFIX + key && listener());
}

export function forgetUser(areas = AREAS): void {
  try {
    for (const area of areas) {
      for (const key of Object.keys(window[area])) if (key.startsWith(PREFIX) && !SHARED.includes(key)) window[area].removeItem(key);
    }
  } catch {
    // Where nothing can be kept, nothing is left.
  }
}

/** Deletes what another user left, whose session ended without signing out. */
export function claimStorage(user: string): void {
  forgetUser(AREAS.filter((area) => (readStored(area, 'user') ?? user) !== user));
  for (const area of AREAS) store(area, 'user', user);
}
