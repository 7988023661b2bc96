// Client for /domains and /ingress.
import { api } from './api';
import type { Schema } from './openapi';

export type DomainCertificate = Schema['DomainCertificate'];
export type NewDomain = Schema['NewDomain'];
export type Domain = Schema['Domain'];
export type Ingress = Schema['Ingress'];

/** "example.net" or "example.net/api". */
export const routeName = ({ name, path }: Pick<Domain, 'name' | 'path'>): string => (path === '/' ? name : name + path);

export const ingress = {
  status: () => api.get<Ingress>('/ingress'),
  change: (change: Schema['IngressChange']) => api.write('PATCH', '/ingress', change),
  domains: async () => (await api.get<Schema['DomainList']>('/domains')).items,
  addDomain: (domain: NewDomain) => api.write('POST', '/domains', domain),
  removeDomain: ({ name, path }: Domain) => api.write('DELETE', `/domains/${encodeURIComponent(name)}?${new URLSearchParams({ path })}`),
  retry: (name: string) => api.write('POST', `/domains/${encodeURIComponent(name)}/retry`),
  certificates: async () => (await api.get<Schema['DomainCertificateList']>('/ingress/certificates')).items,
  uploadCertificate: (pair: { chain_pem: string; key_pem: string }) => api.write('POST', '/ingress/certificates', pair),
  removeCertificate: (id: string) => api.write('DELETE', `/ingress/certificates/${encodeURIComponent(id)}`),
};
