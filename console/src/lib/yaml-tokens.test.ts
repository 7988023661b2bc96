// YAML colours: the right parts, and never a changed line.
import { expect, test } from 'vitest';
import { tokensOf } from './yaml-tokens';

test('keys, strings, numbers and comments are told apart, and the line stays whole', () => {
  const lines = ['  - limit: 512 # MiB', 'url: http://a/#b', 'name: "a # b"', '', "it's: not a key"];
  expect(lines.map((line) => tokensOf(line).map(([, text]) => text).join(''))).toEqual(lines);
  expect(lines.map((line) => tokensOf(line).filter(([kind]) => kind).join(' '))).toEqual(['key,limit literal,512 comment,# MiB', 'key,url', 'key,name string,"a # b"', '', '']);
});
