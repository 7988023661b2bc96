// The "Needs attention" list: what is on it, in which order, and that an unread source is not taken as healthy.
import { expect, test } from 'vitest';
import { assignment } from '../testing/agents';
import { host } from '../testing/hosts';
import type { Overview } from './api';
import { concerns, type Sources } from './attention';

const overview = { agents: { silent: 0 }, config: { failed: 0, drifted: 0 }, failures: [] } as unknown as Overview;
const quiet = {
  assignments: [assignment({ state: 'done', kind: 'config' })], agents: { items: [], total: 0 }, approvals: { pending: 0 }, hosts: [host()], services: [], deployments: [], domains: [], jobs: [], volumes: [], alerts: [],
} as unknown as Sources;
const listed = (sources: Partial<Sources>) => concerns(overview, { ...quiet, ...sources }).map(({ tone, title }) => `${tone}: ${title}`);

test('the list is empty only if everything was read and is well', () => {
  expect(listed({})).toEqual([]);
  expect(listed({ hosts: null, jobs: null })).toEqual(['warn: Could not check hosts, jobs']);
});

test('errors come before warnings, and a full disk is an error', () => {
  const assignments = [assignment({ state: 'paused', pause: { kind: 'operator', agent: null, agent_name: null, host: null, text: 'lunch' } }), assignment({ state: 'rolled back' })];
  const hosts = [host({ name: 'old', problems: ['upgrade its agent'] }), host({ name: 'full', problems: ['only 0.5 GiB is free'], disk_free_bytes: 1 })];
  expect(listed({ assignments, hosts })).toEqual([
    'bad: The rollout of web revision 3 was rolled back', 'bad: Host full has 1 problem', 'warn: The rollout of web revision 3 is paused', 'warn: Host old has 1 problem',
  ]);
});

test('a rolled back deployment is listed until its project is deployed again', () => {
  const deployments = (...states: string[]) => states.map((state, at) => ({ id: String(at), project: 'shop', state })) as Sources['deployments'];
  const services = [{ project: 'shop', state: 'healthy' }] as Sources['services'];
  expect(listed({ services, deployments: deployments('rolled back', 'done') })).toEqual(['bad: The last deployment of shop was rolled back']);
  expect(listed({ services, deployments: deployments('done', 'rolled back') })).toEqual([]);
});

test('a firing alert is listed unless it is silenced or its subject is listed already', () => {
  const gone = { rule: 'agents_gone', state: 'firing', severity: 'warning', summary: '3 agents are gone', inhibited_by: null };
  const alerts = [gone, { ...gone, state: 'pending' }, { ...gone, silenced_until: '2027-01-01T00:00:00Z' }, { ...gone, rule: 'disk_filling', host: 'full' }] as Sources['alerts'];
  const hosts = [host({ name: 'full', problems: ['only 0.5 GiB is free'], disk_free_bytes: 1 })];
  expect(listed({ alerts, hosts })).toEqual(['bad: Host full has 1 problem', 'warn: 3 agents are gone']);
});
