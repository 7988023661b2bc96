<!-- Assigns connection settings that send agents' own metrics to this server, creating them if there are none. -->
<script lang="ts">
  import { assignments } from '../lib/assignments';
  import { connections } from '../lib/connections';
  import { selectorWords } from '../lib/rollout-words';
  import { oneLine } from '../lib/text';
  import ConfirmDialog from './ConfirmDialog.svelte';

  const { selector, ondone, onclose }: { selector: string; ondone: () => void; onclose: () => void } = $props();
  const NAME = 'throughput';
  /** Below the default, so that it displaces no other destination. */
  const PRIORITY = -1;

  async function profile(): Promise<string> {
    const { items } = await connections.list();
    const fitting = items.find(({ settings }) => settings.own_metrics?.this_server && !settings.own_logs && !settings.own_traces);
    if (fitting) return fitting.name;
    let name = NAME;
    for (let n = 2; items.some((one) => one.name === name); n++) name = `${NAME}-${n}`;
    await connections.save(name, { own_metrics: { this_server: true } });
    return name;
  }

  async function assign(): Promise<void> {
    await assignments.create({ config: `connection/${await profile()}`, revision: null, selector, priority: PRIORITY, batch_percent: 100 });
    ondone();
  }
</script>

<ConfirmDialog title="Show throughput?" action="Assign and restart" act={assign} {onclose}>
  <p>This assigns connection settings to <code><bdi>{oneLine(selectorWords(selector))}</bdi></code>. Each matching Collector restarts once, then sends its own metrics to this server. Your telemetry does not pass through Muster.</p>
</ConfirmDialog>
