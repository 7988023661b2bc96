<!-- Attributes as the agent sent them, each with its type: 8080 the number and "8080" the text are not the same to a
     selector. -->
<script lang="ts">
  import type { Attribute } from '../lib/api';
  import { plain, visible } from '../lib/text';

  const { attributes, caption }: { attributes: Attribute[]; caption: string } = $props();

  function text(value: unknown): string {
    return visible(plain(value));
  }
</script>

<table>
  <caption>{caption}</caption>
  <thead><tr><th scope="col">key</th><th scope="col">value</th><th scope="col">type</th></tr></thead>
  <tbody>
    <!-- An agent may repeat a key; each is shown, so the key alone is no identity. -->
    {#each attributes as attribute, index (index)}
      <tr>
        <th scope="row"><bdi>{visible(attribute.key)}</bdi></th>
        <td><bdi>{text(attribute.value)}</bdi></td>
        <td class="muted">{visible(attribute.type)}</td>
      </tr>
    {:else}
      <tr><td colspan="3" class="muted">none reported</td></tr>
    {/each}
  </tbody>
</table>

<style>
  table { width: 100%; border-collapse: collapse; font-size: var(--size); table-layout: fixed; }
  caption { text-align: left; color: var(--text-muted); padding-bottom: var(--u1); }
  th, td { text-align: left; vertical-align: top; padding: var(--u1) var(--u2) var(--u1) 0; border-bottom: 1px solid var(--line); overflow-wrap: anywhere; font-weight: 400; }
  thead th { color: var(--text-muted); font-size: var(--size-small); }
  thead th:first-child { width: 42%; }
  thead th:last-child { width: 64px; }
</style>
