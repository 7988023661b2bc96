// An OpenID Connect provider on loopback that signs everybody in as one person, without asking.
import { generateKeyPairSync, sign } from 'node:crypto';
import { once } from 'node:events';
import { createServer } from 'node:http';

export async function startProvider(claims) {
  const { publicKey, privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  const encode = (value) => Buffer.from(JSON.stringify(value)).toString('base64url');
  let asked;

  function idToken() {
    const iat = Math.floor(Date.now() / 1000);
    const signed = `${encode({ alg: 'ES256', kid: '1' })}.${encode({ iss: issuer, aud: asked.get('client_id'), nonce: asked.get('nonce'), iat, exp: iat + 600, ...claims })}`;
    return `${signed}.${sign('sha256', Buffer.from(signed), { key: privateKey, dsaEncoding: 'ieee-p1363' }).toString('base64url')}`;
  }

  const documents = {
    '/.well-known/openid-configuration': () => ({ issuer, jwks_uri: `${issuer}/keys`, authorization_endpoint: `${issuer}/authorize`, token_endpoint: `${issuer}/token` }),
    '/keys': () => ({ keys: [{ ...publicKey.export({ format: 'jwk' }), kid: '1', alg: 'ES256', use: 'sig' }] }),
    '/token': () => ({ id_token: idToken(), access_token: 'access', token_type: 'Bearer' }),
  };
  const server = createServer((request, response) => {
    const { pathname, searchParams } = new URL(request.resume().url, issuer);
    response.setHeader('connection', 'close');
    if (pathname in documents) return response.setHeader('content-type', 'application/json').end(JSON.stringify(documents[pathname]()));
    if (pathname !== '/authorize') return response.writeHead(404).end();
    asked = searchParams;
    response.writeHead(302, { location: `${asked.get('redirect_uri')}?${new URLSearchParams({ code: 'code', state: asked.get('state') })}` }).end();
  }).unref();
  await once(server.listen(0, '127.0.0.1'), 'listening');
  const issuer = `http://127.0.0.1:${server.address().port}`;
  return { issuer, close: () => server.close() };
}
