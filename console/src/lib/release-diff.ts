// What a deployment changed in one service, as the lines of a diff.
import { changeWords } from './service-words';
import type { DeployedService } from './services';

export interface DiffLine {
  sign: '+' | '−' | '~';
  text: string;
}

function linesOf(change: string): DiffLine[] {
  const [, what, verb] = /^(.+) (added|removed)$/.exec(change) ?? [];
  if (what) return [{ sign: verb === 'added' ? '+' : '−', text: what }];
  const [, field, from, to] = /^(image|replicas) (\S+) → (\S+)$/.exec(change) ?? [];
  return field ? [{ sign: '−', text: `${field} ${from}` }, { sign: '+', text: `${field} ${to}` }] : [{ sign: '~', text: change }];
}

export function diffOf({ to, plan }: DeployedService): DiffLine[] {
  if (to === null) return [{ sign: '−', text: 'the service and its replicas' }];
  return plan?.map(changeWords).flatMap(linesOf) ?? [{ sign: '~', text: 'not recorded by the version of Muster that deployed it' }];
}
