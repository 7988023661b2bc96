<!-- Warns that a domain without a password of its own will not be public. Rules outlive their domain, and are inherited. -->
<script lang="ts">
  import { Answer } from '../lib/answer.svelte';
  import { ingress, rulesWords } from '../lib/ingress';
  import { session } from '../lib/session.svelte';
  import { oneLine } from '../lib/text';
  import Notice from './Notice.svelte';

  /** `domain` is a name, with or without a path. */
  const { domain, project, service = '', port = null }: { domain: string; project: string; service?: string; port?: number | null } = $props();
  // A failure shows again when the form is sent.
  const answer = new Answer(question, ({ name, ...query }) => ingress.access(name, query));
  const access = $derived(answer.value);

  function question() {
    const [name = '', ...path] = domain.trim().split('/');
    if (!/^[^.]+\.[^.]/.test(name) || (session.scope && project === '')) return null;
    return { name, path: path.join('/'), project, service, port: port && port > 0 && port < 65536 ? String(Math.trunc(port)) : '' };
  }
</script>

{#if access?.rules}
  <Notice tone="warn" title="This domain will not be public: {oneLine(rulesWords({ ...access.rules, headers: {} }), 200)}.">
    {access.copied_from ? `It gets a copy of the rules of ${access.copied_from}, because the service has no public domain.` : 'Its name has access rules, which stay when a domain is removed.'}
    To open it, change them under <a href="/domains">Domains</a>, in Access rules.
  </Notice>
{/if}
