// Client for /domains and /ingress.
import { api } from './api';

export interface DomainCertificate {
  id: string;
  names: string[];
  source: 'acme' | 'uploaded';
  issuer: string;
  not_after: string;
}

export interface NewDomain {
  name: string;
  project: string;
  service: string;
  path: string;
  port: number | null;
  https: boolean;
  protocol: string;
  strip_path: boolean;
}

export interface Domain extends NewDomain {
  url: string;
  source: 'compose' | 'manual';
  backends: number;
  certificate_state: string;
  certificate: DomainCertificate | null;
  error: string | null;
  retry_at: string | null;
}

export interface Ingress {
  settings: { http_port: number; https_port: number; acme_directory: string; acme_email: string };
  hosts: { id: string; name: string; addresses: string[]; online: boolean; primary: boolean; error: string | null }[];
}

/** "example.net" or "example.net/api". */
export const routeName = ({ name, path }: Pick<Domain, 'name' | 'path'>): string => (path === '/' ? name : name + path);

export const ingress = {
  status: () => api.get<Ingress>('/ingress'),
  domains: async () => (await api.get<{ items: Domain[] }>('/domains')).items,
  addDomain: (domain: NewDomain) => api.write('POST', '/domains', domain),
  removeDomain: ({ name, path }: Domain) => api.write('DELETE', `/domains/${encodeURIComponent(name)}?${new URLSearchParams({ path })}`),
  retry: (name: string) => api.write('POST', `/domains/${encodeURIComponent(name)}/retry`),
  certificates: async () => (await api.get<{ items: DomainCertificate[] }>('/ingress/certificates')).items,
  uploadCertificate: (pair: { chain_pem: string; key_pem: string }) => api.write('POST', '/ingress/certificates', pair),
  removeCertificate: (id: string) => api.write('DELETE', `/ingress/certificates/${encodeURIComponent(id)}`),
};
