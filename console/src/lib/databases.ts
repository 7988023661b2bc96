// How to connect to a service that runs a well-known database image.
import type { Service } from './services';

const ENGINES = [
  { images: ['postgres', 'postgresql', 'postgis', 'pgvector', 'timescaledb'], scheme: 'postgresql', port: 5432, login: 'USER:PASSWORD@', path: '/DATABASE' },
  { images: ['mariadb', 'mysql'], scheme: 'mysql', port: 3306, login: 'USER:PASSWORD@', path: '/DATABASE' },
  { images: ['mongo', 'mongodb'], scheme: 'mongodb', port: 27017, login: 'USER:PASSWORD@', path: '' },
  { images: ['redis', 'valkey'], scheme: 'redis', port: 6379, login: '', path: '' },
  { images: ['clickhouse', 'clickhouse-server'], scheme: 'clickhouse', port: 9000, login: 'USER:PASSWORD@', path: '/DATABASE' },
];
/** The databases that Muster adds to an app, by service name. */
const ADDED = new Map([
  ['postgres', { user: 'app', path: '/app' }],
  ['mariadb', { user: 'app', path: '/app' }],
  ['mongodb', { user: 'app', path: '/app?authSource=admin' }],
  ['valkey', { user: 'default', path: '' }],
]);

export interface Connection {
  port: number;
  /** The project variable with the password, if Muster added this database. */
  passwordVariable: string | null;
  /** Words in capitals stand for what only the Compose file knows, and for a password that is not given. */
  url: (host: string, password?: string) => string;
}

/** A database on another port is recognised by listening on only one. */
function portOf({ replicas }: Service, usual: number): number {
  const sockets = replicas.flatMap(({ listeners = [] }) => listeners).filter((socket) => !/^(127\.|\[::1\])/.test(socket));
  const [only, ...others] = new Set(sockets.map((socket) => Number(socket.split(':').at(-1))));
  return only && others.length === 0 ? only : usual;
}

/** `variables` are the names of the project's variables. */
export function connectionOf(service: Service, variables: string[]): Connection | null {
  const image = service.image.split('@')[0]?.split('/').at(-1)?.split(':')[0] ?? '';
  const engine = ENGINES.find(({ images }) => images.includes(image));
  if (!engine) return null;
  const port = portOf(service, engine.port);
  const passwordVariable = `MUSTER_${service.name.toUpperCase()}_PASSWORD`;
  const added = variables.includes(passwordVariable) ? ADDED.get(service.name) : undefined;
  if (!added) return { port, passwordVariable: null, url: (host) => `${engine.scheme}://${engine.login}${host}:${port}${engine.path}` };
  return { port, passwordVariable, url: (host, password = 'PASSWORD') => `${engine.scheme}://${added.user}:${encodeURIComponent(password)}@${host}:${port}${added.path}` };
}
