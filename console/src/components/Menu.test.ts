// The menu of rare actions: how it opens and closes, and where the focus goes.
import { fireEvent, render } from '@testing-library/svelte';
import { createRawSnippet } from 'svelte';
import { expect, test } from 'vitest';
import Menu from './Menu.svelte';

const children = createRawSnippet(() => ({ render: () => '<button type="button">Rename</button>' }));

test('it closes after a choice, after a click elsewhere and on Escape, which goes no further', async () => {
  const { getByRole, queryByRole } = render(Menu, { children });
  const button = getByRole('button', { name: 'More actions' });
  const item = () => queryByRole('button', { name: 'Rename' });
  expect(item()).toBeNull();

  await fireEvent.click(button);
  await fireEvent.click(getByRole('button', { name: 'Rename' }));
  expect([item(), document.activeElement]).toEqual([null, button]);

  await fireEvent.click(button);
  await fireEvent.click(document.body);
  expect(item()).toBeNull();

  await fireEvent.click(button);
  const unhandled = await fireEvent.keyDown(button, { key: 'Escape' });
  expect([item(), unhandled]).toEqual([null, false]);
});
