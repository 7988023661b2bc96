// A host's Compose projects, and how to adopt them.
import { render } from '@testing-library/svelte';
import { expect, test } from 'vitest';
import ComposeProjects from './ComposeProjects.svelte';

test('a project shows the adopt command until it is adopted', () => {
  const wiki = { name: 'wiki', directory: '/srv/wiki', containers: ['wiki-db-1', 'wiki-app-1'], running: 1, volumes: ['wiki_data'], adopted_as: null };
  const { getAllByRole } = render(ComposeProjects, { host: 'h1', projects: [wiki, { ...wiki, name: 'notes', adopted_as: 'notes' }] });
  const [first, second] = getAllByRole('listitem').map((item) => item.textContent?.replace(/\s+/g, ' '));
  expect(first).toContain('wiki 1 of 2 containers running /srv/wiki, wiki_data');
  expect(first).toContain('muster adopt h1 wiki');
  expect(second).toContain('Adopted as notes');
  expect(second).not.toContain('muster adopt');
});
