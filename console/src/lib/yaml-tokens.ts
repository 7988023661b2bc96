// Colours for read-only YAML, line by line, so that viewing a file does not load the editor's parser.

type Token = [kind: 'key' | 'string' | 'literal' | 'comment' | null, text: string];

/** Longer lines stay plain, which bounds the cost of the patterns. */
const LONGEST = 400;

/** The parts of a line. Joined, they are the line. */
export function tokensOf(line: string): Token[] {
  if (line.length > LONGEST) return [[null, line]];
  const [, indent = '', key = '', rest = ''] = /^(\s*(?:- )*)([\w./-]+(?=:(?:\s|$)))?(.*)$/s.exec(line) ?? [];
  const values = rest.split(/("[^"]*"|'[^']*'|(?<!\S)#.*|(?<=^|: )(?:true|false|null|\d[\d.]*[a-z]{0,2})(?=\s|$))/);
  const kindOf = (text: string): Token[0] => (text.startsWith('#') ? 'comment' : /^["']/.test(text) ? 'string' : 'literal');
  const tokens: Token[] = [[null, indent], ['key', key], ...values.map((text, at): Token => [at % 2 ? kindOf(text) : null, text])];
  return tokens.filter(([, text]) => text !== '');
}
