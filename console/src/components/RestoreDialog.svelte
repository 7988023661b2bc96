<!-- Restores a backup into a new volume. The server's plan says where it goes and which services restart. -->
<script lang="ts">
  import { untrack } from 'svelte';
  import { planOf } from '../lib/plans';
  import { hosts } from '../lib/hosts';
  import { shellQuote } from '../lib/shell';
  import { absolute } from '../lib/time';
  import { volumes, type Backup, type NewRestore } from '../lib/volumes';
  import { Watched } from '../lib/watched.svelte';
  import PlanDialog from './PlanDialog.svelte';

  interface Props {
    backup: Backup;
    /** All backups, newest first. */
    all: Backup[];
    /** Asks for a time in the continuous backup, starting with this one. */
    time?: string;
    ondone: () => void;
    onclose: () => void;
  }
  const { backup, all, time, ondone, onclose }: Props = $props();
  /** The latest backup of each other volume of the project, for a service that moves with several. */
  const others = untrack(() => all.filter((one) => one.latest && one.restorable && one.line === backup.line && one.project === backup.project && one.volume !== backup.volume));
  const choices = new Watched(async () => (await hosts.list()).items);
  void choices.now();
  let host = $state('');
  let also = $state<string[]>([]);
  let empty = $state(false);
  let command = $state('');
  let local = $state(untrack(() => absolute(time ?? '')?.slice(0, 19).replace(' ', 'T')));
  const at = $derived(time && (local && absolute(local) ? new Date(local).toISOString() : 'none'));
  const request = $derived({ backups: [backup.id, ...also], at, host: host || undefined, empty_volumes: empty, restore_command: command || undefined } satisfies NewRestore);
</script>

<PlanDialog request={planOf('/restores', request)} title="Restore {backup.project}/{backup.volume}?" action="Restore" danger act={() => volumes.restore(request).then(ondone)} {onclose}
  command="muster backups restore {request.backups.map(shellQuote).join(' ')}{at ? ` --at ${at}` : ''}{host ? ` --host ${shellQuote(host)}` : ''}{empty ? ' --empty-volumes' : ''}{command ? ` --restore-command ${shellQuote(command)}` : ''}">
  {#if time}<label>Time, in your zone <input class="field" type="datetime-local" step="1" bind:value={local} /></label>
  {:else}<p>The backup of {absolute(backup.restores_to ?? backup.created_at)} goes into a new volume.{backup.continuous ? '' : ' The current volume is kept until you delete it.'}</p>{/if}
  <label>Host
    <select class="field" bind:value={host}>
      <option value="">automatic</option>
      {#each choices.value?.filter(({ state }) => state === 'online') ?? [] as { id, name } (id)}<option>{name}</option>{/each}
    </select>
  </label>
  {#if backup.mode === 'dump' && !backup.continuous}<label>Restore command <input class="field mono" placeholder={backup.restore_command} spellcheck="false" onchange={(event) => (command = event.currentTarget.value)} /></label>{/if}
  {#each others as other (other.id)}<label><input type="checkbox" value={other.id} data-consent bind:group={also} /> Also restore {other.volume} from {absolute(other.created_at)}</label>{/each}
  <label><input type="checkbox" data-consent bind:checked={empty} /> If a service moves, start its other volumes empty</label>
</PlanDialog>
