// The cases that only `make test-full` runs, by the beginning of their names. CI keeps each area's main path.

/** Whether to run the repeats too, as `make test-full` does. */
export const FULL = process.env.MUSTER_TEST_FULL === '1';

const FULL_ONLY = [
  // Another case takes the same path on another server, or from another page.
  'usage: a row of a real Collector', 'usage: a rollout is marked', 'the console shows what the command line does', 'a machine joins with what the console made',
  'first minute: an empty server follows an agent', 'task: Ctrl-K finds', 'staged: a failure during the soak', 'health that is lost pauses',
  'a deployment that fails goes back', 'a project from an image gets a database', 'the first machine that becomes a host',
  'marked agents are assigned', 'keys lead to the hosts', 'deployments: a failed one is deployed again', 'domains: a password closes', 'sources: a password closes',
  'a viewer is told why nothing', 'a viewer sees hosts', 'apps: a user with a scope', 'forms: a page outside the scope',
  'forms: a new project has only',
  'an empty fleet teaches', 'the menu closes on Escape and after navigation at 768', 'a node of a pipeline opens',
  'collector: a default installation is upgraded twice', 'availability: charts show what a host reports', 'judgement: the demo reduces one source',
  'deployments: the latest is rolled back', 'task: one variable is changed', 'task: the overview lists what needs attention', 'task: an unhealthy agent shows why',
  'task: the activity is searched', 'task: token options, forgetting agents', 'the first failure pauses a rollout', 'many agents are labelled at once',
  // The server decides these outcomes, and the pages that show them have other cases.
  'collector: the overview leads to why', 'sources: the project names its commit',
  'judgement: a project is not green', 'judgement: an updated secret', 'judgement: a domain that keeps', 'judgement: a narrower selector',
  'judgement: the rollback of a layer', 'staged: the pipeline graph', 'the same files are no new revision', 'trust: the preview names',
  'sources: a commit that failed CI', 'a user gets a scope', 'sign-in: a required second factor', 'judgement: a staged secret',
  // Further kinds of draft and of concurrent edit.
  'forms: a new source survives', 'forms: a Compose draft replaces', 'forms: a source that was changed', 'forms: a draft from an older revision',
  'errors stand at their place', 'a new revision is rolled out from its configuration',
  'forms: signing out in one of two tabs', 'forms: connection settings that are edited', 'forms: a double click', 'two people save at once',
  // Large, empty and unusual states of pages that have other cases.
  'lines do not pile up', 'without services the page teaches', 'on a small screen nothing is dropped', 'a selector that cannot be read is told',
  'a selector that is half written', 'replaced agents are folded away', 'an agent that is forgotten elsewhere', 'an agent and the host whose machine',
  'what is wrong with a host is all', "task: an image's digest", 'judgement: an agent is named',
  'an agent shows what happened to it', 'a long list is read page by page', 'judgement: logs have their colours',
];

export const isFullOnly = (name) => FULL_ONLY.some((start) => name.startsWith(start));
