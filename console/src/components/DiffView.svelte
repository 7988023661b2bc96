<!-- The difference of two sets of files, line by line, with unchanged parts folded. Signs tell it, colour only helps. -->
<script lang="ts">
  import { fileLabel, type Diff } from '../lib/configs';
  import { foldLines, tally, type Block } from '../lib/diff-fold';
  import { count, hangClass, number, visible } from '../lib/text';

  interface Props {
    diff: Diff;
    /** What is said when nothing differs. */
    none?: string;
    /** What the difference is of, where a page shows several. */
    label?: string;
  }
  const { diff, none = 'The files are identical.', label = 'Diff of' }: Props = $props();
  const SIGN = { same: ' ', added: '+', removed: '−' };
  const MEANS = { same: '', added: 'added', removed: 'removed' };
</script>

{#snippet rows(block: Block)}
  {#each block.lines as line, at (at)}
    <tr class={line.kind}>
      <td class="number">{line.old ?? ''}</td>
      <td class="number">{line.new ?? ''}</td>
      <td class="sign"><span aria-hidden="true">{SIGN[line.kind]}</span><span class="visually-hidden">{MEANS[line.kind]}</span></td>
      <td class="text"><span class={hangClass(line.text)}>{visible(line.text) || ' '}</span></td>
    </tr>
  {/each}
{/snippet}

{#each diff.files as file (file.name)}
  {@const { added, removed } = tally(file.lines)}
  <section>
    <h3 class="mono"><bdi>{visible(fileLabel(file.name))}</bdi> <span class="muted">{file.change} <span class="tally" aria-hidden="true"><span class="more">+{number(added)}</span> <span class="less">−{number(removed)}</span></span><span class="visually-hidden">: {count(added, 'line')} added, {count(removed, 'line')} removed</span></span></h3>
    <!-- A region that scrolls must be reachable by keyboard. -->
    <!-- svelte-ignore a11y_no_noninteractive_tabindex -->
    <div class="lines" role="region" aria-label="{label} {fileLabel(file.name)}" tabindex="0">
      <table>
        <thead class="visually-hidden"><tr><th scope="col">old line</th><th scope="col">new line</th><th scope="col">change</th><th scope="col">text</th></tr></thead>
        {#each foldLines(file.lines) as block, at (at)}
          {#if block.folded}
            <tbody class="fold"><tr><td colspan="4"><details><summary>{count(block.lines.length, 'unchanged line')}</summary><table><tbody>{@render rows(block)}</tbody></table></details></td></tr></tbody>
          {:else}<tbody>{@render rows(block)}</tbody>{/if}
        {/each}
      </table>
    </div>
  </section>
{:else}
  <p class="muted">{none}</p>
{/each}

<style>
  section { margin-bottom: var(--u3); min-width: 0; }
  h3 { overflow-wrap: anywhere; }
  h3 .muted { font-family: var(--font); font-weight: 400; margin-left: var(--u2); }
  .lines { border: 1px solid var(--line); border-radius: var(--radius); overflow: auto; max-height: 70vh; }
  table { border-collapse: collapse; width: 100%; font: var(--size-small)/18px var(--font-code); }
  td { padding: 0; vertical-align: top; }
  .number { width: 40px; min-width: 40px; padding-right: var(--u2); text-align: right; color: var(--text-muted); user-select: none; }
  .sign { width: 20px; min-width: 20px; text-align: center; user-select: none; }
  .text { padding-right: var(--u2); }
  .more { color: var(--ok); }
  .less { color: var(--bad); }
  .added td { background: var(--ok-bg); }
  .removed td { background: var(--bad-bg); }
  .added .sign { color: var(--ok); font-weight: 600; }
  .removed .sign { color: var(--bad); font-weight: 600; }
  .fold summary { color: var(--text-muted); background: var(--bg-sunk); padding: 2px var(--u3); font-family: var(--font); }
  @media (max-width: 640px) {
    .number { width: 28px; min-width: 28px; padding-right: var(--u1); }
  }
</style>
