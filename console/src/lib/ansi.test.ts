// Colour codes become classes, and a search sees through them.
import { expect, test } from 'vitest';
import { runsOf } from './ansi';

const runs = (line: string, wanted = '') => runsOf(line.replaceAll('^', '\u001b['), wanted).map(({ text, classes, isMatch }) => [text, classes, isMatch]);

test('a style lasts until it is reset', () => {
  expect(runs('^1;31mERROR^22m: no^m more^K')).toEqual([['ERROR', 'red bold', false], [': no', 'red', false], [' more', '', false]]);
});

test.each([['92', 'green'], ['38;5;196', 'red'], ['38;5;3', 'yellow'], ['38;2;0;200;210', 'cyan'], ['38:2::0:0:255', 'blue'], ['38;5;244', ''], ['37', ''], ['48;5;31', ''], ['48;2;1;31;32;35', 'magenta']])(
  'the code %s is "%s"', (code, classes) => expect(runs(`^${code}mx`)).toEqual([['x', classes, false]]),
);

test('a match spans colours, and is never inside a code', () => {
  expect(runs('an ^31mERROR^0m: no more', 'error: no')).toEqual([['an ', '', false], ['ERROR', 'red', true], [': no', '', true], [' more', '', false]]);
  expect(runs('^31mx', '31m')).toEqual([['x', 'red', false]]);
});

test('other codes stay in the text, where they are shown escaped', () => {
  expect(runs('a^2Jb')).toEqual([['a\u001b[2Jb', '', false]]);
});
