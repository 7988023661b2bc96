// An OpenID Connect provider on oidc-provider: provider.mjs REDIRECT_URI. Each line of standard input is a JSON object
// that maps user names to their groups, or to null to disable them. /ci-token answers like a GitHub Actions runner.
import { generateKeyPairSync, sign } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';
import { createInterface } from 'node:readline';
import { text } from 'node:stream/consumers';
import Provider from 'oidc-provider';

// Another address than Muster's, so that the browser treats the two as different sites.
const server = createServer().listen(0, '127.0.0.2');
await once(server, 'listening');
const issuer = `http://127.0.0.2:${server.address().port}`;
const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
const groups = {};

const provider = new Provider(issuer, {
  clients: [{
    client_id: 'muster', client_secret: 's3cret: +/%', redirect_uris: [process.argv[2]], grant_types: ['authorization_code', 'refresh_token'],
  }],
  jwks: { keys: [{ ...privateKey.export({ format: 'jwk' }), kid: 'one' }] },
  claims: { profile: ['preferred_username'], groups: ['groups'] },
  features: { devInteractions: { enabled: false } },
  pkce: { required: () => true },
  rotateRefreshToken: true,
  renderError: (context, error) => (context.body = error),
  findAccount(_, id) {
    const name = id.replace('id-', '');
    return groups[name] ? { accountId: id, claims: () => ({ sub: id, preferred_username: name, groups: groups[name] }) } : undefined;
  },
});

async function interact(request, response) {
  const { params } = await provider.interactionDetails(request, response);
  if (request.method === 'GET') {
    response.setHeader('content-type', 'text/html');
    return response.end('<form method="post"><input name="username"><input name="password" type="password"><button>Continue</button></form>');
  }
  const accountId = `id-${new URLSearchParams(await text(request)).get('username')}`;
  const grant = new provider.Grant({ accountId, clientId: params.client_id });
  grant.addOIDCScope(params.scope);
  return provider.interactionFinished(request, response, { login: { accountId }, consent: { grantId: await grant.save() } });
}

function ciToken(request, response) {
  if (request.headers.authorization !== 'Bearer runner') return response.writeHead(401).end();
  const query = new URL(request.url, issuer).searchParams;
  const [iat, repository] = [Math.floor(Date.now() / 1000), query.get('repository')];
  const claims = { iss: issuer, aud: query.get('audience'), sub: `repo:${repository}:ref:refs/heads/main`, repository, iat, exp: iat + 300 };
  const signed = [{ alg: 'RS256', kid: 'one' }, claims].map((part) => Buffer.from(JSON.stringify(part)).toString('base64url')).join('.');
  return response.end(JSON.stringify({ value: `${signed}.${sign('sha256', Buffer.from(signed), privateKey).toString('base64url')}` }));
}

const handlers = { interaction: interact, 'ci-token': ciToken };
const protocol = provider.callback();
server.on('request', (request, response) => (handlers[request.url.split(/[/?]/)[1]] ?? protocol)(request, response));
console.log(JSON.stringify({ event: 'ready', issuer }));
for await (const line of createInterface({ input: process.stdin })) {
  Object.assign(groups, JSON.parse(line));
  console.log(JSON.stringify({ event: 'changed' }));
}
process.exit();
