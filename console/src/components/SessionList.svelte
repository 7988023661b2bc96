<!-- Where the user is signed in, and signing out elsewhere. -->
<script lang="ts">
  import { access, type LoginSession } from '../lib/access';
  import { Submission } from '../lib/submission.svelte';
  import { absolute } from '../lib/time';
  import { Watched } from '../lib/watched.svelte';
  import Age from './Age.svelte';
  import Fault from './Fault.svelte';
  import Table from './Table.svelte';

  const { user }: { user: string } = $props();
  const COLUMNS = [{ id: 'created', head: 'Signed in', least: 110 }, { id: 'expires', head: 'Expires', least: 100, fold: 1 }, { id: 'does', head: 'Actions', least: 100 }];
  const list = new Watched(() => access.sessions(user));
  $effect(() => list.follow());
  const ending = new Submission();
  const end = ({ id }: LoginSession) => ending.run(() => access.endSession(user, id).finally(() => list.now()));
</script>

{#snippet cell(id: string, one: LoginSession)}
  {#if id === 'created'}<Age time={one.created_at} />
  {:else if id === 'expires'}<Age time={one.expires_at} />
  {:else if one.current}<span class="muted">this browser</span>
  {:else}<button type="button" class="button plain danger" aria-label="End the session of {absolute(one.created_at)}" onclick={() => end(one)}>End</button>{/if}
{/snippet}

<Fault what="Could not load the sessions" error={list.error} />
<Fault what="Could not end the session" error={ending.error} />
{#if list.value}<Table caption="Sessions of {user}" columns={COLUMNS} rows={list.value} key={({ id }) => id} {cell} none="No sessions" />{/if}
