// Conditions: the server's one answer to whether an object works. The console shows them and judges nothing itself.
import type { Schema } from './openapi';
import type { Mark, Tone } from './states';
import { number } from './text';

export type Condition = Schema['Condition'];
export type Health = Schema['ObjectHealth'];

const LOOKS: Record<Health, Pick<Mark, 'shape' | 'tone'>> = {
  healthy: { shape: 'check', tone: 'ok' },
  inactive: { shape: 'ring', tone: 'idle' },
  progressing: { shape: 'arrow', tone: 'info' },
  unknown: { shape: 'dash', tone: 'idle' },
  warning: { shape: 'half', tone: 'warn' },
  critical: { shape: 'cross', tone: 'bad' },
};

/** The conditions that a person should look at, the worst first. */
export function concerns({ conditions = [] }: { conditions?: Condition[] }): Condition[] {
  return conditions.filter(({ health }) => !['healthy', 'inactive', 'progressing'].includes(health));
}

export const needsAttention = (object: { conditions?: Condition[] }): boolean => concerns(object).length > 0;

/** For the summary of a list: "2 need attention", or nothing if none does. */
export function attentionWords(objects: { conditions?: Condition[] }[]): string {
  const amount = objects.filter(needsAttention).length;
  return amount === 0 ? '' : `${number(amount)} ${amount === 1 ? 'needs' : 'need'} attention`;
}

/** The tone of the worst concern of any of these objects, if there is one. */
export function concernTone(objects: { conditions?: Condition[] }[]): Tone | null {
  const tones = objects.flatMap(concerns).map((condition) => conditionMark(condition).tone);
  return (['bad', 'warn', 'idle'] as const).find((tone) => tones.includes(tone)) ?? null;
}

/** Whether a next step changes something. One that only shows an object adds nothing to the console's link to it. */
export const isFix = (step: string | null): step is string => Boolean(step) && !/^muster (status$|usage\b|\S+ (show|timeline|agents) |rollouts status )/.test(step ?? '');

/** A condition as a mark, named by its reason. */
export function conditionMark({ health, reason, message }: Condition): Mark {
  return { word: reason.replaceAll('_', ' ') || health, means: message || 'every condition is true', ...(LOOKS[health] ?? LOOKS.unknown) };
}

/** The mark of an object's worst concern, if it has one. */
export function concernMark(object: { conditions?: Condition[] }): Mark | null {
  const [worst] = concerns(object);
  return worst ? conditionMark(worst) : null;
}

/** A mark that would be green takes the look of the object's worst concern, and names it. */
export function qualified(mark: Mark, conditions: Condition[] | undefined): Mark {
  const concern = concernMark({ conditions });
  if (!concern || mark.tone !== 'ok') return mark;
  return mark.word === 'healthy' ? concern : { ...concern, word: `${mark.word}, ${concern.word}` };
}
