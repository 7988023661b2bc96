// A Vite plugin that renders the manual in docs/ at build time. Each page becomes a module with a tree of elements, so the
// console needs neither a Markdown parser nor raw HTML. src/lib/manual-modules.d.ts describes the modules.
import { readFileSync, readdirSync } from 'node:fs';
import { join, posix } from 'node:path';
import { fileURLToPath } from 'node:url';
import { marked } from 'marked';

/** Cargo builds a copy of the console, and says where the docs are. */
const DOCS = process.env.MUSTER_DOCS_DIR || fileURLToPath(new URL('../../docs', import.meta.url));
const MODULE = 'virtual:manual';

const fileOf = (name) => join(DOCS, `${name}.md`);
const pageNames = () => ['README', ...['guide', 'reference'].flatMap((folder) => readdirSync(join(DOCS, folder), { recursive: true })
  .filter((file) => file.endsWith('.md')).sort().map((file) => `${folder}/${file.slice(0, -'.md'.length)}`))];

const element = (tag, children, attributes) => ({ tag, children, attributes });
const textOf = (nodes) => nodes.map((node) => (typeof node === 'string' ? node : textOf(node.children))).join('');
/** Tuples take half a megabyte less of the binary than objects. */
const packed = (node) => (typeof node === 'string' ? node : [node.tag, node.children.map(packed), node.attributes].filter(Boolean));

/** Renders one page. Headings get the anchors that GitHub gives them, so a link works in both places. */
function render(name, names) {
  const anchors = new Map();
  const all = (tokens) => tokens.flatMap(one);

  function heading({ depth, tokens }) {
    const children = all(tokens);
    const anchor = textOf(children).toLowerCase().replace(/[^\w -]/g, '').replaceAll(' ', '-');
    const repeats = anchors.get(anchor) ?? 0;
    anchors.set(anchor, repeats + 1);
    return element(`h${depth}`, children, { id: repeats ? `${anchor}-${repeats}` : anchor });
  }

  function link({ href, tokens }) {
    if (/^https?:/.test(href)) return element('a', all(tokens), { href, target: '_blank', rel: 'noreferrer' });
    const [path, anchor] = href.split('#');
    const file = path ? posix.join(posix.dirname(name), path) : `${name}.md`;
    const page = file.replace(/\.md$/, '');
    if (file === 'api/openapi.json') return element('a', all(tokens), { href: '/api/v1/openapi.json' });
    if (!names.includes(page)) return [...all(tokens), ' (', element('code', [posix.join('docs', file)]), ' in the source)'];
    return element('a', all(tokens), { href: `/manual/${page}${anchor ? `#${anchor}` : ''}` });
  }

  function table({ header, rows }) {
    const row = (cells) => element('tr', cells.map((cell) => element(cell.header && cell.text ? 'th' : 'td', all(cell.tokens), cell.align ? { class: cell.align } : undefined)));
    return element('div', [element('table', [element('thead', [row(header)]), element('tbody', rows.map(row))])], { class: 'scroll', tabindex: '0' });
  }

  function one(token) {
    switch (token.type) {
      // The pictures show the console, which the reader has open, and would add megabytes to the binary.
      case 'image': case 'space': case 'def': return [];
      case 'heading': return heading(token);
      case 'link': return link(token);
      case 'table': return table(token);
      case 'paragraph': return textOf(all(token.tokens)).trim() ? element('p', all(token.tokens)) : [];
      case 'strong': case 'em': case 'del': case 'blockquote': return element(token.type, all(token.tokens));
      case 'list': return element(token.ordered ? 'ol' : 'ul', token.items.map((item) => element('li', all(item.tokens))));
      case 'code': return element('pre', [token.text], { tabindex: '0' });
      case 'codespan': return element('code', [token.text]);
      case 'html': return token.raw === '<br>' ? element('br', []) : token.raw.replace(/<!--.*?-->/gs, '');
      default: return token.tokens ? all(token.tokens) : token.text ?? token.raw;
    }
  }

  return all(marked.lexer(readFileSync(fileOf(name), 'utf8')));
}

/** The search index of a page: each section with its distinct words. */
function sections(name, nodes) {
  const spaced = (node) => (typeof node === 'string' ? node : node.children.map(spaced).join(' '));
  const found = [];
  for (const node of nodes) {
    if (/^h\d$/.test(node.tag)) found.push({ title: textOf(node.children), anchor: node.attributes.id, words: new Set() });
    else spaced(node).toLowerCase().match(/\w+/g)?.forEach((word) => found.at(-1)?.words.add(word));
  }
  return found.map(({ title, anchor, words }) => ({ to: `${name}#${anchor}`, page: found[0].title, title, words: [...words].join(' ') }));
}

export function manual() {
  return {
    name: 'manual',
    resolveId: (id) => (id.startsWith(MODULE) ? `\0${id}` : null),
    load(id) {
      if (!id.startsWith(`\0${MODULE}`)) return null;
      const [names, part] = [pageNames(), id.slice(MODULE.length + 2)];
      if (part === '') return `export default {${names.map((name) => `'${name}': () => import('${MODULE}/${name}')`)}};`;
      (part === 'sections' ? names : [part]).forEach((name) => this.addWatchFile(fileOf(name)));
      const value = part === 'sections' ? names.flatMap((name) => sections(name, render(name, names))) : render(part, names).map(packed);
      return `export default ${JSON.stringify(value)};`;
    },
  };
}
