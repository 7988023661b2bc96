<!-- What an agent and the server say to each other, as it passes: for finding faults. The server keeps messages only while
     somebody asks, so nothing is asked before this is opened, and asking stops when it is closed. -->
<script lang="ts">
  import { asApiError, type ApiError } from '../lib/api';
  import { history, partsOf, type AgentMessage } from '../lib/history';
  import { session } from '../lib/session.svelte';
  import { number } from '../lib/text';
  import Age from './Age.svelte';
  import CodeView from './CodeView.svelte';
  import Fault from './Fault.svelte';

  const { uid, pauseMs = 2000 }: { uid: string; pauseMs?: number } = $props();
  let open = $state(false);
  let items = $state.raw<AgentMessage[] | null>(null);
  let error = $state.raw<ApiError | null>(null);
  const why = $derived(session.whyNot('operator'));

  $effect(() => {
    if (!open || why) return;
    let timer: ReturnType<typeof setTimeout> | undefined;
    let ended = false;
    items = null;
    const ask = async (): Promise<void> => {
      try {
        // A hidden tab watches nobody.
        if (!document.hidden) ({ items } = await history.messages(uid));
        error = null;
      } catch (cause) {
        error = asApiError(cause);
      }
      if (!ended) timer = setTimeout(ask, pauseMs);
    };
    void ask();
    return () => ((ended = true), clearTimeout(timer));
  });
  const key = (message: AgentMessage, at: number, all: AgentMessage[]): string => `${message.at} ${message.direction} ${all.slice(at).filter((one) => one.at === message.at).length}`;
</script>

<details ontoggle={(event) => (open = event.currentTarget.open)}>
  <summary>Live messages</summary>
  {#if why}<p class="muted small">{why}</p>
  {:else if open}
    <Fault what="Could not load messages" {error} />
    <p class="muted small" role="status">
      <!-- The capture starts with the first request that reaches the server. -->
      {#if items === null}{error ? '' : 'Starting the capture…'}
      {:else if items.length === 0}Waiting for the next message. Messages are captured only while someone is watching.
      {:else}Up to 20 messages, newest first. Secrets are masked.{/if}
    </p>
    <ol>
      {#each items ?? [] as message, at (key(message, at, items ?? []))}
        <li>
          <details>
            <summary><span class="when"><Age time={message.at} /></span> <strong>{message.direction === 'from agent' ? '→ from agent' : '← to agent'}</strong> <span>{partsOf(message)}</span> <span class="muted">{number(message.size)} bytes</span></summary>
            {#if message.body}<CodeView text={JSON.stringify(message.body, null, 2)} name="message {message.direction} of {message.at}" fold={60} />{/if}
          </details>
        </li>
      {/each}
    </ol>
  {/if}
</details>

<style>
  summary { font-size: var(--size); overflow-wrap: anywhere; }
  li { padding: var(--u1) 0; border-bottom: 1px solid var(--line); }
  .when { display: inline-block; min-width: 72px; color: var(--text-muted); }
  strong { font-weight: 600; margin-right: var(--u1); }
</style>
