// Names for new projects, and the address of the Open button.
import { expect, test } from 'vitest';
import { replica, service } from '../testing/services';
import { nameFrom, openUrl } from './apps';
import type { Host } from './hosts';
import type { Domain } from './ingress';

const domain = (name: string, path = '/') => ({ name, path, project: 'shop', service: 'web', url: `https://${name}${path}` }) as Domain;

test('a project is named after its repository or image', () => {
  const texts = ['https://git.test/acme/My.Shop.git/', 'git@git.test:shop.git', 'registry.test:5000/acme/shop:2', 'nginx@sha256:0a', ''];
  expect(texts.map(nameFrom)).toEqual(['my-shop', 'shop', 'shop', 'nginx', '']);
});

test('an app opens at its domain, or at a published port that a browser can reach', () => {
  const url = (ports: string[], domains: Domain[] = [], ready = 1) =>
    openUrl([service({ ports, ready, replicas: [replica({ host: 'h1' })] })], domains, [{ name: 'h1', address: '2001:db8::1' } as Host]);
  expect(url(['8080/tcp → 80'], [domain('*.shop.test'), domain('shop.test', '/api'), domain('shop.test')])).toBe('https://shop.test/');
  expect(url(['2222/tcp → 22', '53/udp → 53', '127.0.0.1:81/tcp → 80', '8080/tcp → 80'])).toBe('http://[2001:db8::1]:8080');
  expect(url(['192.0.2.1:444/tcp → 443'])).toBe('https://192.0.2.1:444');
  expect([url(['5432/tcp → 5432']), url(['8080/tcp → 80'], [domain('shop.test')], 0)]).toEqual([null, null]);
});
