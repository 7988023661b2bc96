// Splits a log line at its colour codes. A colour becomes the nearest of six classes, which stay readable in both themes.
import { marked } from './text';

export interface Run {
  text: string;
  classes: string;
  /** Whether it is part of what was searched for. */
  isMatch: boolean;
}

/** The same codes as hosts ignore in a search: a style, and clearing the rest of the line. */
// eslint-disable-next-line no-control-regex -- escape sequences are what this finds
const CODE = /\u001b\[([0-9;:]*)([mK])/g;
/** In the order of the codes 30 to 37. Black and white could be the background, so they are plain. */
const COLOURS = ['', 'red', 'green', 'yellow', 'blue', 'magenta', 'cyan', ''];

function nearest(channels: number[]): string {
  const middle = (Math.min(...channels) + Math.max(...channels)) / 2;
  return COLOURS[channels.reduce((index, level, at) => index + (level > middle ? 2 ** at : 0), 0)] ?? '';
}

function ofPalette(index: number): string {
  if (index < 16) return COLOURS[index % 8] ?? '';
  return index > 231 ? '' : nearest([36, 6, 1].map((step) => Math.floor((index - 16) / step) % 6));
}

/** Takes the arguments of the code 38 or 48 off the list. */
const extendedColour = (codes: number[]): string => (codes.shift() === 5 ? ofPalette(codes.shift() ?? 0) : nearest(codes.splice(0, 3)));

function restyle(style: { colour: string; weight: string }, parameters: string): void {
  const codes = parameters.replace(/:2:\d*(:\d+:\d+:\d+)/g, ':2$1').split(/[;:]/).map(Number);
  for (let code = codes.shift(); code !== undefined; code = codes.shift()) {
    if (code === 0 || code === 39) style.colour = '';
    if (code === 0 || code === 22) style.weight = '';
    else if (code === 1) style.weight = 'bold';
    else if (code === 38) style.colour = extendedColour(codes);
    else if (code === 48 || code === 58) extendedColour(codes);
    else if ((code >= 30 && code <= 37) || (code >= 90 && code <= 97)) style.colour = COLOURS[code % 10] ?? '';
  }
}

/** `wanted` is searched for in the text without its codes, so a match may span several colours. */
export function runsOf(line: string, wanted: string): Run[] {
  const style = { colour: '', weight: '' };
  const pieces = line.split(CODE);
  const parts = marked(line.replace(CODE, ''), wanted);
  const runs: Run[] = [];
  let part = 0;
  for (let at = 0; at < pieces.length; at += 3) {
    if (pieces[at - 1] === 'm') restyle(style, pieces[at - 2] ?? '');
    for (let rest = pieces[at] ?? ''; rest !== '';) {
      while (parts[part] === '') part += 1;
      const left = parts[part] ?? rest;
      const text = rest.slice(0, left.length);
      runs.push({ text, classes: `${style.colour} ${style.weight}`.trim(), isMatch: part % 2 === 1 });
      parts[part] = left.slice(text.length);
      rest = rest.slice(text.length);
    }
  }
  return runs;
}
