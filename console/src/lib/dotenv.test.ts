// Reading pasted env files.
import { expect, test } from 'vitest';
import { formatDotenv, parseDotenv } from './dotenv';

test('a .env file is read with its comments, quotes and references', () => {
  const text = '\ufeff# App\r\nexport A = one # note\r\nB="${A}\\n\\${A}" # note\nC=\'${A}\n two\'\n\nD=pa$$#=\nE=\nF= # empty\nA=last';
  expect(parseDotenv(text)).toEqual({ values: { A: 'last', B: 'one\n${A}', C: '${A}\n two', D: 'pa$$#=', E: '', F: '' }, error: null });
});

test.each(['B', '1B=x', 'B="open\nC=1', 'B="x"y', 'B=${MISSING}'])('%j is an error on its line', (line) => {
  expect(parseDotenv(`A="1\n2"\n${line}`)).toEqual({ values: {}, error: expect.stringMatching(/^Line 3: /) });
});

test.each(['', ' a ', 'a #b', '"', "'", 'C:\\new\\', '${A}', 'a\r\n\tb', '{"a": 1}'])('%j survives the editor', (value) => {
  expect(parseDotenv(formatDotenv({ A: value })).values).toEqual({ A: value });
});
