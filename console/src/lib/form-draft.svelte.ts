// What the user has changed in a form, kept in this tab and filled in again when the form returns. It works on the form's
// elements, so a form needs no code for it. Secrets are never stored: mark one that is no password field with `data-secret`.
// Nor is a consent to a risk, which must be given anew: mark it with `data-consent`.
import { tick } from 'svelte';
import { on } from 'svelte/events';
import { readStored, store } from './storage';

type Field = HTMLInputElement | HTMLSelectElement | HTMLTextAreaElement;
/** A field's value as the form showed it, and as the user left it. */
type Edit = [from: string, to: string];

const FIELDS = ':is(input, select, textarea):not([readonly], [data-transient])';
const SECRET_FIELDS = '[type=password], [type=file], [autocomplete=one-time-code], [data-secret]';
/** Credentials that were pasted into an ordinary field. */
const SECRET_TEXT = /PRIVATE KEY|(https?|smtps?):\/\/[^/\s]+@/;

const isToggle = (field: Field): field is HTMLInputElement => field.type === 'checkbox' || field.type === 'radio';
const isSameGroup = (one: Field, other: Field): boolean => one.type === 'radio' && one.name !== '' && one.name === other.name;
const isSecret = (field: Field): boolean => field.matches(SECRET_FIELDS) || SECRET_TEXT.test(field.value);
const valueOf = (field: Field): string => (isToggle(field) ? String(field.checked) : field.value);
/** The options of a select may still be loading. */
const canHold = (field: Field, value: string): boolean => !('options' in field) || [...field.options].some((option) => option.value === value);

function labelOf(field: Field): string {
  const texts = [...((field.closest('label') ?? field.labels?.[0])?.childNodes ?? [])].filter((node) => node.nodeType === Node.TEXT_NODE);
  return field.getAttribute('aria-label') ?? texts.map((node) => node.textContent).join('').trim();
}

/** The fields by label. Those that share one are numbered. */
function fieldsOf(form: HTMLFormElement): [string, Field][] {
  const fields = [...form.querySelectorAll<Field>(FIELDS)];
  const labels = fields.map((field) => (isToggle(field) ? `${labelOf(field)} ${field.value}` : labelOf(field)));
  return fields.map((field, at) => [`${labels[at]} ${labels.slice(0, at).filter((label) => label === labels[at]).length}`, field]);
}

function fill(field: Field, value: string): void {
  if (valueOf(field) === value) return;
  if (isToggle(field)) return field.click();
  field.value = value;
  for (const type of ['input', 'change']) field.dispatchEvent(new Event(type, { bubbles: true }));
}

export class FormDraft {
  isEdited = $state(false);
  /** Whether all edits are stored, and so would survive a reload. */
  isKept = $state(true);
  isRestored = $state(false);
  /** The restored fields that someone else has changed since, with their values. */
  replaced = $state.raw<{ label: string; value: string }[]>([]);
  readonly #key: string;
  /** Stored edits whose fields have not appeared yet. */
  #waiting: Record<string, Edit>;
  #shown: Record<string, string> = {};
  #touched: Record<string, true> = {};
  #form: HTMLFormElement | null = null;

  constructor(name: string) {
    this.#key = `form ${window.location.pathname} ${name}`;
    this.#waiting = readStored<Record<string, Edit>>('sessionStorage', this.#key) ?? {};
  }

  /** Follows the form until the returned function is called. */
  follow(form: HTMLFormElement): () => void {
    this.#form = form;
    const observer = new MutationObserver(() => this.#update());
    observer.observe(form, { childList: true, subtree: true });
    // Chromium sends `change` while Svelte removes an edited field. Only a listener of `on` may set state then.
    on(form, 'focusin', () => this.#update());
    for (const type of ['input', 'change']) on(form, type, (event) => this.#touch(event));
    this.#noteShown();
    void tick().then(() => this.#update());
    return () => {
      observer.disconnect();
      this.#form = null;
    };
  }

  /** Forgets the edits, because they were sent or given up. */
  drop(): void {
    this.#waiting = {};
    this.#touched = {};
    this.isRestored = false;
    this.replaced = [];
    this.#keep();
    void tick().then(() => this.#noteShown());
  }

  /** Returns the fields to what the form showed. */
  revert(): void {
    for (const [key, field] of this.#edited().reverse()) fill(field, this.#shown[key] ?? '');
    this.drop();
  }

  #fields(): [string, Field][] {
    return this.#form ? fieldsOf(this.#form) : [];
  }

  #edited(): [string, Field][] {
    return this.#fields().filter(([key, field]) => this.#touched[key] && valueOf(field) !== this.#shown[key]);
  }

  #noteShown(): void {
    for (const [key, field] of this.#fields()) if (!this.#touched[key]) this.#shown[key] = valueOf(field);
  }

  /** Choosing a radio button also changes the others of its group. */
  #touch({ target }: Event): void {
    for (const [key, field] of this.#fields()) {
      if (field !== target && !isSameGroup(field, target as Field)) continue;
      this.#touched[key] = true;
      delete this.#waiting[key];
    }
    this.#keep();
  }

  /** Restores one field at a time, because its value may decide which fields follow. */
  #update(): void {
    if (!this.#form) return;
    this.#noteShown();
    for (const [key, field] of this.#fields()) {
      const edit = this.#waiting[key];
      if (!edit || !canHold(field, edit[1])) continue;
      delete this.#waiting[key];
      this.#restore(field, edit);
      return void tick().then(() => this.#update());
    }
    this.#keep();
  }

  #restore(field: Field, [from, to]: Edit): void {
    const value = valueOf(field);
    if (value === to) return;
    if (value !== from) this.replaced = [...this.replaced, { label: labelOf(field), value }];
    this.isRestored = true;
    fill(field, to);
  }

  #keep(): void {
    const edited = this.#edited();
    const input = edited.filter(([, field]) => !field.matches('[data-consent]'));
    const plain = input.filter(([, field]) => !isSecret(field));
    const edits = { ...this.#waiting, ...Object.fromEntries(plain.map(([key, field]) => [key, [this.#shown[key], valueOf(field)]])) };
    const isDraft = Object.keys(edits).length > 0;
    const isStored = store('sessionStorage', this.#key, isDraft ? edits : null);
    this.isEdited = edited.length > 0;
    this.isKept = plain.length === input.length && (isStored || !isDraft);
  }
}
