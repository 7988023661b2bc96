<!-- Creates a project from a repository, an image or a Compose file, with a database and a domain. The server writes the YAML. -->
<script lang="ts">
  import { Container, FileCode, GitBranch } from 'lucide';
  import AppFields from '../components/AppFields.svelte';
  import AppPreview from '../components/AppPreview.svelte';
  import BuildFields from '../components/BuildFields.svelte';
  import CodeEditor from '../components/CodeEditor.svelte';
  import DomainAccess from '../components/DomainAccess.svelte';
  import ForgeFields from '../components/ForgeFields.svelte';
  import Form from '../components/Form.svelte';
  import Icon from '../components/Icon.svelte';
  import Notice from '../components/Notice.svelte';
  import PageTitle from '../components/PageTitle.svelte';
  import Section from '../components/Section.svelte';
  import VariablesField from '../components/VariablesField.svelte';
  import { ApiError } from '../lib/api';
  import { appFiles, appOf, createProject, DATABASES, draftSecrets, formOf, nameFrom } from '../lib/apps';
  import { clock } from '../lib/clock.svelte';
  import type { Variables } from '../lib/dotenv';
  import { parsedVariables, parseVariables } from '../lib/parsed-variables.svelte';
  import { keepDraft } from '../lib/drafts';
  import { forgeFormOf, forgeOf } from '../lib/forge';
  import { hosts } from '../lib/hosts';
  import type { Schema } from '../lib/openapi';
  import { projectHref, router } from '../lib/router.svelte';
  import { isName, NAME_RULE, services, type Plan } from '../lib/services';
  import { session } from '../lib/session.svelte';
  import { readStored, store } from '../lib/storage';
  import { Watched } from '../lib/watched.svelte';
  import { COMPOSE_FILE, nameIn } from '../lib/wish';

  const KINDS = [
    { id: 'repository', icon: GitBranch, label: 'Git repository', detail: 'Deploys each push' },
    { id: 'image', icon: Container, label: 'Image', detail: 'From any registry' },
    { id: 'compose', icon: FileCode, label: 'Compose file', detail: 'Several services' },
  ];
  const whyNoSource = session.whyNot('admin');
  /** The editor is no form field, so its text is kept here. */
  const TEXT = 'new project';
  let kind = $state(readStored('sessionStorage', TEXT) ? 'compose' : whyNoSource ? 'image' : 'repository');
  const git = $state({ url: '', branch: 'main', path: '', token: '', ca: '', key: '', knownHosts: '' });
  let forge = $state(forgeFormOf());
  let image = $state('');
  let text = $state(readStored<string>('sessionStorage', TEXT) ?? '');
  let typed = $state('');
  let form = $state(formOf());
  let dotenv = $state('');
  const machines = new Watched(hosts.list);
  $effect(() => machines.follow('hosts'));

  /** A scope without host labels hides the hosts, although its projects can run on any of them. */
  const hasNoHost = $derived(machines.value?.items.length === 0 && (session.scope === null || Boolean(session.scope.hosts?.length)));
  const parsed = parsedVariables(() => dotenv);
  const names = $derived(Object.keys(parsed.current?.values ?? {}));
  const overridden = $derived(names.filter((variable) => form.databases.some((database) => DATABASES[database]?.variable === variable)));
  const ssh = $derived(/^(ssh:|[^/:]+@)/.test(git.url.trim()));
  const suggested = $derived(kind === 'compose' ? (nameIn(text) ?? '') : nameFrom(kind === 'image' ? image : git.url));
  const name = $derived(typed.trim() || suggested);
  /** An image has no field for the service, and a site without a domain none for the password. */
  const app = $derived(appOf(kind === 'image' ? { ...form, service: '' } : form));
  const login = $derived(app.domain && form.password ? { domain: app.domain, user: form.user.trim(), password: form.password } : null);
  const origin = $derived(kind === 'repository' ? `built from ${git.branch}` : kind === 'image' ? image || 'an image' : 'its Compose file');
  const why = $derived.by(() => {
    const role = session.whyNot('operator') ?? (kind === 'repository' ? whyNoSource : null);
    if (role) return role;
    if (kind === 'compose' && text.trim() === '') return 'Enter a Compose file.';
    if (parsed.current?.error) return 'Fix the variables.';
    return name === '' || isName(name) ? null : NAME_RULE;
  });

  function sourceOf(): Schema['SetSource'] {
    const settings = { url: git.url.trim(), branch: git.branch.trim(), path: git.path.trim(), ...(ssh ? { known_hosts: git.knownHosts } : { ca: git.ca || null }) };
    return { settings, app, ...(ssh ? { ssh_key: git.key } : { token: git.token || null }), ...forgeOf(forge, settings.url, null) };
  }

  /** Whoever creates a project with a database does not mean the volume of another project. */
  const needsDecision = ({ risks = [] }: Plan): boolean => risks.some((risk) => risk.kind !== 'namesake_volume');

  /** A file of the user's, and any plan that needs a decision, continue in the editor. Nothing is stored until that deploys. */
  async function deploy(values: Variables): Promise<string> {
    const { files, warnings, passwords } = await appFiles(name, { app, variables: values, ...(kind === 'image' ? { image } : { files: [{ name: COMPOSE_FILE, text }] }) });
    if (kind === 'compose' && warnings.length > 0) throw new ApiError(409, 'Conflict', `${warnings.join('; ')}. Clear that choice to continue.`);
    const variables = { ...values, ...passwords };
    if (kind === 'image' && !needsDecision(await services.plan(name, { files, variables }))) {
      await createProject({ name, variables, login, deploy: { files, message: 'New project' } });
      return projectHref(name);
    }
    // The editor would plan a change of that project.
    if ((await services.projects()).some((one) => one.name === name && one.services.length > 0)) throw new ApiError(409, 'Conflict', `A project named ${name} exists. Choose another name.`);
    const draft = { files: files.map((file) => ({ name: file.name, body: file.text })), message: '', basedOn: null, name, description: '', at: new Date(clock.now).toISOString() };
    const creates = { login: login && { domain: login.domain, user: login.user } };
    if (!keepDraft(` deploy ${name}`, { ...draft, creates })) throw new ApiError(409, 'Conflict', 'The browser does not allow storing the draft.');
    draftSecrets.set(name, { variables, password: form.password });
    return `/deploy?project=${encodeURIComponent(name)}`;
  }

  async function create(): Promise<void> {
    const { values, error: invalid } = parsed.current ?? (await parseVariables(dotenv));
    if (invalid) throw new ApiError(422, 'Invalid variables', invalid);
    if (kind === 'repository') await createProject({ name, variables: values, login, source: sourceOf() });
    const next = kind === 'repository' ? projectHref(name) : await deploy(values);
    store('sessionStorage', TEXT, null);
    router.go(next);
  }
</script>

<svelte:head><title>New project · Muster</title></svelte:head>

<div class="page">
  <PageTitle title="New project" summary="Choose what to run. Muster adds the database, HTTPS and backups." crumbs={[['/services', 'Projects']]} />
  {#if hasNoHost && session.scope}<Notice tone="warn" title="No host matches your scope.">Ask an admin to add or label one.</Notice>
  {:else if hasNoHost}<Notice tone="warn" title="There is no host to run it on yet."><a href="/hosts">Add a host</a></Notice>{/if}
  <div class="two">
    <div>
      <Form name="project" action={kind === 'compose' ? 'Review the plan' : 'Create project'} look="primary" {why} act={create} what="Could not create the project">
        <div class="kinds" role="radiogroup" aria-label="Source">
          {#each KINDS as { id, icon, label, detail } (id)}
            <label class="kind"><input type="radio" name="kind" value={id} bind:group={kind} /> <Icon {icon} size={22} /> <strong>{label}</strong> <span class="muted">{detail}</span></label>
          {/each}
        </div>
        {#if kind === 'repository'}
          <label>Repository URL <input class="field" required bind:value={git.url} placeholder="https://git.example.net/acme/shop.git" autocapitalize="none" spellcheck="false" /></label>
          <p class="muted small">Without a Compose file or a Dockerfile, Muster detects the app, with its workers and databases. Whoever can push to the branch can deploy.</p>
          {#if ssh}
            <label>Private deploy key <textarea class="field mono" rows="2" required data-secret bind:value={git.key} spellcheck="false"></textarea></label>
            <label>Host keys (known_hosts) <textarea class="field mono" rows="2" required bind:value={git.knownHosts} spellcheck="false"></textarea></label>
          {/if}
        {:else if kind === 'image'}
          <label>Image name <input class="field" required bind:value={image} placeholder="nginx:1.29" autocapitalize="none" spellcheck="false" /></label>
        {:else}<CodeEditor name={COMPOSE_FILE} {text} problems={[]} onchange={(next) => store('sessionStorage', TEXT, (text = next))} />{/if}
        <label>Project name <input class="field" required={suggested === ''} bind:value={typed} placeholder={suggested} autocomplete="off" autocapitalize="none" spellcheck="false" /></label>
        <AppFields bind:form />
        {#if kind === 'image' && form.port === null}<p class="muted small">Enter the app port if the image serves HTTP. Only those of stock web servers are known.</p>{/if}
        <label>Domain <input class="field" bind:value={form.domain} placeholder="app.example.com" pattern="[^:]*" title="A name without https:// or a port" autocapitalize="none" spellcheck="false" /></label>
        {#if form.domain.trim() !== ''}
          {#if session.scope === null}
            <div class="pair">
              <label>Site password <input class="field" type="password" minlength="8" bind:value={form.password} placeholder="none: the site is public" autocomplete="new-password" /></label>
              <label>Site user <input class="field" bind:value={form.user} required={form.password !== ''} autocomplete="off" autocapitalize="none" /></label>
            </div>
          {/if}
          {#if !form.password}<DomainAccess domain={form.domain} project={name} />{/if}
          <p class="muted small">
            Point its DNS records to your hosts. The certificate is automatic.
            {#if form.password && kind !== 'image'}The password does not protect <code>ports</code> that a Compose file publishes.{/if}
          </p>
        {:else if kind === 'repository' || (kind === 'image' && form.port !== null)}<p class="muted small">Without a domain, the app is public on a free port of its host, without HTTPS.</p>{/if}
        <VariablesField bind:text={dotenv} error={parsed.current?.error ?? null} rows={3} />
        {#if overridden.length > 0}<Notice tone="warn" title="The app gets {overridden.join(' and ')} from its new database, not from these variables." />{/if}
        {#if names.length > 0 && kind !== 'image'}<p class="muted small">A Compose file gets only the variables that it uses as <code>$&lbrace;NAME&rbrace;</code>.</p>{/if}
        {#if kind !== 'image'}
          <details>
            <summary>{kind === 'repository' ? 'Branch, directory, access and CI' : 'More settings'}</summary>
            <div class="form">
              {#if kind === 'repository'}
                <label>Branch <input class="field" required bind:value={git.branch} autocapitalize="none" /></label>
                <label>Directory <input class="field" bind:value={git.path} placeholder="the repository's root" autocapitalize="none" /></label>
                {#if !ssh}
                  <label>Access token <input class="field" type="password" bind:value={git.token} placeholder="none for a public repository" autocomplete="new-password" /></label>
                  <label>CA certificate of a private server (PEM) <textarea class="field mono" rows="1" bind:value={git.ca} spellcheck="false"></textarea></label>
                {/if}
                <BuildFields bind:form />
                <ForgeFields bind:form={forge} url={git.url} />
              {/if}
              <label>App service <input class="field" bind:value={form.service} placeholder="web, or the only one that is built" autocapitalize="none" /></label>
            </div>
          </details>
        {/if}
      </Form>
    </div>
    <div><Section title="Preview" picture><AppPreview {name} {origin} {form} /></Section></div>
  </div>
</div>

<style>
  .kinds { display: grid; grid-template-columns: repeat(auto-fit, minmax(130px, 1fr)); gap: var(--u3); margin-bottom: var(--u2); }
  .kinds .kind { position: relative; display: grid; align-content: start; gap: 2px; padding: var(--u4); border: 1px solid var(--line-strong); border-radius: var(--radius-panel); cursor: pointer; }
  .kind:has(:checked) { border-color: var(--accent); background: var(--accent-bg); }
  .kind input { position: absolute; top: var(--u3); right: var(--u3); }
  .kind strong { padding-top: var(--u2); font-size: var(--size-body); font-weight: 600; }
  .pair { display: grid; grid-template-columns: minmax(0, 1fr) 120px; gap: var(--u3); }
</style>
