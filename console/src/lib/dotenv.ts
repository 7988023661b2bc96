// Reads and writes variables in the syntax of a .env file.

export type Variables = Record<string, string>;

const IGNORED = /^(?:\s|#.*)*/;
const NAME = /^(?:export[ \t]+)?([A-Za-z_]\w*)[ \t]*=/;
const QUOTED = /^[ \t]*(?:'((?:\\[^]|[^'\\])*)'|"((?:\\[^]|[^"\\])*)")[ \t]*(?:#.*)?(?=\n|$)/;
const ESCAPES: Record<string, string> = { n: '\n', r: '\r', t: '\t', '"': '"', '\\': '\\', $: '$' };

/** Reads the value at the start of `text`. Only `${NAME}` is expanded, so a password keeps its other dollar signs. */
function readValue(text: string, earlier: Map<string, string>): { value: string; length: number } {
  function expand(token: string): string {
    if (token.startsWith('\\')) return ESCAPES[token.slice(1)] ?? token;
    const value = earlier.get(token.slice(2, -1));
    if (value === undefined) throw new Error(`${token} is not a variable from an earlier line. To keep it as text, put the value in single quotes.`);
    return value;
  }
  const quoted = QUOTED.exec(text);
  if (quoted) {
    const [whole, single, double = ''] = quoted;
    return { value: single?.replaceAll("\\'", "'") ?? double.replace(/\\.|\$\{.*?\}/g, expand), length: whole.length };
  }
  const [line = ''] = text.split('\n', 1);
  if (/^\s*['"]/.test(line)) throw new Error('the value must end with its closing quote.');
  return { value: line.replace(/ #.*/, '').trim().replace(/\$\{.*?\}/g, expand), length: line.length };
}

/** A later line overrides an earlier one. After an error, there are no values. */
export function parseDotenv(input: string): { values: Variables; error: string | null } {
  const text = input.replace(/\r\n?/g, '\n');
  const values = new Map<string, string>();
  let rest = text.replace(IGNORED, '');
  try {
    while (rest !== '') {
      const [prefix, name] = NAME.exec(rest) ?? [];
      if (!prefix || !name) throw new Error('write NAME=value, with a name of letters, digits and "_".');
      const { value, length } = readValue(rest.slice(prefix.length), values);
      values.set(name, value);
      rest = rest.slice(prefix.length + length).replace(IGNORED, '');
    }
  } catch (cause) {
    const line = text.slice(0, -rest.length).split('\n').length;
    return { values: {}, error: `Line ${line}: ${(cause as Error).message}` };
  }
  return { values: Object.fromEntries(values), error: null };
}

function quote(value: string): string {
  if (/^[^\s'"#$\\]*$/.test(value)) return value;
  return `"${value.replace(/["\\$]/g, '\\$&').replaceAll('\n', '\\n').replaceAll('\r', '\\r')}"`;
}

export const formatDotenv = (values: Variables): string => Object.keys(values).sort().map((name) => `${name}=${quote(values[name] ?? '')}\n`).join('');
