// Scopes: the part of the installation to which a role applies.
import type { Schema } from './openapi';

export type Scope = Schema['Scope'];

const KINDS = { projects: 'projects', hosts: 'hosts', agents: 'agents', configs: 'configurations', domains: 'domains' } as const;

/** "projects shop or blog; hosts team=shop". */
export function scopeWords(scope: Scope | null | undefined): string {
  if (!scope) return 'everywhere';
  const parts = Object.entries(KINDS).flatMap(([kind, name]) => {
    const list = scope[kind as keyof Scope] ?? [];
    return list.length > 0 ? [`${name} ${list.join(' or ')}`] : [];
  });
  return parts.join('; ') || 'nothing';
}
