// Client for /domains and /ingress.
import { api, type Version, type Versioned } from './api';
import type { Schema } from './openapi';

export type DomainCertificate = Schema['DomainCertificate'];
export type NewDomain = Schema['NewDomain'];
export type Domain = Schema['Domain'];
export type DomainRules = Schema['DomainRules'];
export type Ingress = Versioned<Schema['Ingress']>;

/** "example.net" or "example.net/api". */
export const routeName = ({ name, path }: Pick<Domain, 'name' | 'path'>): string => (path === '/' ? name : name + path);

const rulesPath = ({ name, path }: Pick<Domain, 'name' | 'path'>): string => `/domain-rules/${encodeURIComponent(name)}?${new URLSearchParams({ path })}`;

/** "only 10.0.0.0/8; password for ann". */
export function rulesWords({ allow, users, forward_auth: auth, redirect, headers, inherit }: DomainRules): string {
  return [
    allow.length > 0 && `only ${allow.join(', ')}`, users.length > 0 && `password for ${users.join(', ')}`, auth && `forward auth by ${auth.address}`,
    redirect && `redirect to ${redirect}`, Object.keys(headers).length > 0 && `headers ${Object.keys(headers).join(', ')}`, !inherit && 'inherits nothing',
  ].filter(Boolean).join('; ') || 'none';
}

export const ingress = {
  status: () => api.versioned<Ingress>('/ingress'),
  change: (change: Schema['IngressChange'], version: Version) => api.write('PATCH', '/ingress', change, version),
  domains: async () => (await api.get<Schema['DomainList']>('/domains')).items,
  addDomain: (domain: NewDomain) => api.write('POST', '/domains', domain),
  addDomainWithRules: (domain: NewDomain, rules: Schema['DomainRulesChange']) => api.write('POST', '/domain-rules', { domain, rules }),
  removeDomain: ({ name, path }: Domain) => api.write('DELETE', `/domains/${encodeURIComponent(name)}?${new URLSearchParams({ path })}`),
  access: (name: string, query: Record<string, string>) => api.get<Schema['DomainAccess']>(`/domains/${encodeURIComponent(name)}/access?${new URLSearchParams(query)}`),
  retry: (name: string) => api.write('POST', `/domains/${encodeURIComponent(name)}/retry`),
  rules: async () => (await api.get<Schema['DomainRulesList']>('/domain-rules')).items,
  changeRules: (route: Pick<Domain, 'name' | 'path'>, change: Schema['DomainRulesChange'], version: Version) => api.write('PATCH', rulesPath(route), change, version),
  removeRules: (seen: DomainRules) => api.remove(rulesPath(seen), seen),
  dnsProvider: () => api.versioned<Schema['DnsProviderState']>('/ingress/dns-provider'),
  setDnsProvider: (body: Schema['NewDnsProvider'], version: Version) => api.write('PUT', '/ingress/dns-provider', body, version),
  removeDnsProvider: (seen: Versioned<Schema['DnsProviderState']>) => api.remove('/ingress/dns-provider', seen),
  certificates: async () => (await api.get<Schema['DomainCertificateList']>('/ingress/certificates')).items,
  uploadCertificate: (pair: { chain_pem: string; key_pem: string }) => api.write('POST', '/ingress/certificates', pair),
  removeCertificate: (id: string) => api.write('DELETE', `/ingress/certificates/${encodeURIComponent(id)}`),
};
