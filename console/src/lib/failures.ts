// Why a deployment or a build failed. In the server's reasons, the first line is the cause and further lines are log output.
import type { Condition } from './conditions';
import type { Deployment } from './services';
import { plainText, type Task } from './tasks';

export interface Failure {
  cause: string;
  log: string;
  /** The ID of the job run that failed. */
  job: string | null;
}

/** Commands are a stable interface, unlike the sentence around them. */
const JOB_LOGS = /; see muster jobs logs (\w+)/;

export const firstLine = (reason: string): string => reason.split('\n', 1)[0] ?? '';

export const reportsFailedDeployment = ({ rule, status }: Condition): boolean => rule === 'deployment_failed' && status === 'false';

function parseReason(reason: string): Failure {
  const [cause = '', ...lines] = reason.split('\n');
  const log = plainText(lines.map((line) => line.replace(/^ {2}/, '')).join('\n'));
  return { cause: cause.replace(JOB_LOGS, ''), log, job: JOB_LOGS.exec(cause)?.[1] ?? null };
}

/** Each failure once. A deployment's reason usually repeats that of the first service that failed. */
export function failuresOf({ reason, services }: Deployment): Failure[] {
  const others = services.flatMap((service) => {
    if (service.state === 'done' || !service.reason) return [];
    const own = `${service.name}: ${service.reason}`;
    return service.reason === reason || reason?.includes(firstLine(own)) ? [] : [own];
  });
  return [...(reason ? [reason] : []), ...others].map(parseReason);
}

/** The failed builds that no later build of the service, and no later deployment, has replaced. `builds` has the newest first. */
export function failedBuilds(builds: Task[], latest: Deployment | undefined): Task[] {
  const since = latest ? Date.parse(latest.created_at) : 0;
  const newest = builds.filter((build) => builds.find(({ service }) => service === build.service) === build);
  return newest.filter((build) => ['failed', 'timed_out', 'lost'].includes(build.state) && Date.parse(build.finished_at ?? build.created_at) > since);
}
