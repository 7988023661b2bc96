// Finds the inputs that a Compose file still needs. Candidates come from the file itself; one is missing when it has not
// been supplied and a diagnostic names it. This keeps the console independent of how the server phrases its messages.
import { parse } from 'yaml';
import { variablesIn, type Given, type Missing, type Outlook } from './wish';

const FILE_KEYS = ['env_file', 'label_file', 'file', 'include'];
const unique = (values: string[]): string[] => [...new Set(values)];
const basename = (path: string): string => path.slice(path.lastIndexOf('/') + 1);

/** The strings, and keys without a value, anywhere below one of `keys`. */
function stringsUnder(keys: string[], node: unknown, inside = false): string[] {
  if (typeof node === 'string') return inside ? [node] : [];
  if (typeof node !== 'object' || node === null) return [];
  return Object.entries(node).flatMap(([key, value]) => {
    if (key === 'environment' && keys.includes(key) && value && typeof value === 'object' && !Array.isArray(value)) {
      return Object.keys(value).filter((name) => value[name] === null);
    }
    return stringsUnder(keys, value, inside || keys.includes(key));
  });
}

function references(texts: string[], keys: string[]): string[] {
  return texts.flatMap((text) => {
    try {
      return stringsUnder(keys, parse(text, { logLevel: 'error' }));
    } catch {
      // The server reports syntax errors, and supplied files need not be YAML.
      return [];
    }
  });
}

/** Quoted strings and bare words, without trailing punctuation. */
function tokens(message: string): string[] {
  return [...message.matchAll(/"([^"]*)"|`([^`]*)`|\S+/g)].map(([word, quoted, code]) => quoted ?? code ?? word.replace(/[.,:;]+$/, ''));
}

export function missingInputs(text: string, given: Given, { plan, problems, faults }: Outlook): Missing {
  const texts = [text, ...Object.values(given.files).map((bytes) => new TextDecoder().decode(bytes))];
  const mentioned = unique([...problems.map(({ message }) => message), ...faults].flatMap(tokens));
  const variables = [...texts.flatMap(variablesIn), ...references(texts, ['environment'])];
  const interpolate = (path: string): string =>
    path.replace(/\$\{(\w+)(?::?-([^}]*)|[^}]*)\}|\$(\w+)/g, (_, name, fallback, bare) => given.variables[name ?? bare] || (fallback ?? ''));
  // The server resolves paths relative to the including file, so only the last segment is compared.
  const files = references(texts, FILE_KEYS).map(interpolate).map(basename).filter(Boolean);
  return {
    variables: mentioned.filter((name) => variables.includes(name) && !given.variables[name]),
    files: plan ? [] : mentioned.filter((path) => files.includes(basename(path)) && !(path in given.files)),
    // A refusal suggests the command that fixes it, and commands are a stable interface.
    secrets: unique((plan?.refusals ?? []).flatMap((refusal) => /muster secrets set [\w-]+\/([\w.-]*\w)/.exec(refusal)?.[1] ?? [])),
  };
}
