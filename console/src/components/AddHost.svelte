<!-- Makes the one command that turns a machine into a host, shows it until the page is left and never again, and follows
     what comes of it. -->
<script lang="ts">
  import { addCommand, LIFETIMES, worksHereOnly } from '../lib/host-words';
  import { hosts, type CreatedJoinToken, type Host } from '../lib/hosts';
  import { session } from '../lib/session.svelte';
  import { oneLine, visible } from '../lib/text';
  import Age from './Age.svelte';
  import CodeView from './CodeView.svelte';
  import Form from './Form.svelte';
  import HostSteps from './HostSteps.svelte';
  import Notice from './Notice.svelte';

  interface Props {
    /** Hosts whose place a machine can take. */
    known?: Host[];
    /** The one that is chosen to begin with. */
    replace?: string;
    onmade?: () => void;
  }
  const { known = [], replace = '', onmade = () => {} }: Props = $props();
  let name = $state('');
  // svelte-ignore state_referenced_locally
  let inPlaceOf = $state(replace);
  let expires = $state('1h');
  let made = $state.raw<CreatedJoinToken | null>(null);
  let used = $state(false);

  async function make(): Promise<void> {
    made = await hosts.addToken(name.trim(), LIFETIMES.find((one) => one.words === expires)?.seconds ?? 3600, inPlaceOf);
    onmade();
  }
</script>

{#snippet command(text: string)}<CodeView {text} name="join command" numbers={false} />{/snippet}

{#if made}
  {#if used}
    <details>
      <summary>This single-use command has been used</summary>
      {@render command(made.command)}
    </details>
  {:else}
    <p>Run this on the machine as root. It is single-use and expires <Age time={made.expires_at} full />. It is shown only once.</p>
    {@render command(made.command)}
    {#if worksHereOnly(made.command)}
      <Notice tone="warn" title="This command only works on the server's machine.">Other machines cannot reach its address. Start the server with <code>--public-url https://NAME-OR-ADDRESS:5050</code>, using an address they can reach, and add the host again.</Notice>
    {/if}
  {/if}
  <HostSteps token={made.id} onjoined={() => (used = true)} />
  <p><button type="button" class="button" onclick={() => ((made = null), (used = false), (name = ''), (inPlaceOf = ''))}>Add another host</button></p>
{:else}
  <p class="muted">Add a Linux machine with Docker 20.10 or newer by running one command. The host agent connects outbound to this server. The mesh between hosts uses UDP port 5050.</p>
  <Form row name="join {replace}" action="Generate join command" look="primary" why={session.whyNotEverywhere('operator')} act={make} what="Could not generate the join command">
    {#if known.length > 0}
      <label>Join as
        <select class="field" bind:value={inPlaceOf}>
          <option value="">a new host</option>
          {#each known as host (host.id)}<option value={host.name}>replacement for {oneLine(host.name, 60)}</option>{/each}
        </select>
      </label>
    {/if}
    {#if inPlaceOf === ''}<label>Name <input class="field" bind:value={name} placeholder="defaults to the hostname" maxlength="63" autocomplete="off" spellcheck="false" autocapitalize="none" /></label>{/if}
    <label>Expires in <select class="field" bind:value={expires}>{#each LIFETIMES as one (one.words)}<option value={one.words}>{one.shown}</option>{/each}</select></label>
  </Form>
  {#if inPlaceOf !== ''}<p class="muted">The machine inherits the name, labels and workloads of <bdi>{oneLine(inPlaceOf)}</bdi>; the old machine can no longer connect.</p>{/if}
  <p class="muted">or run <code>{visible(addCommand(name.trim(), expires, inPlaceOf))}</code></p>
{/if}

<style>
  p { padding-bottom: var(--u1); font-size: var(--size); }
  details { font-size: var(--size); }
  summary { width: max-content; max-width: 100%; padding: var(--u1) 0; color: var(--text-muted); }
  code { overflow-wrap: anywhere; }
</style>
