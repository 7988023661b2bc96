// Sample domains for the shop: one with an uploaded certificate, and one whose ACME order fails.
import { execFile } from 'node:child_process';
import { promisify } from 'node:util';

export async function selfSigned(name) {
  const args = `req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout - -days 90 -subj /CN=${name} -addext subjectAltName=DNS:${name} -addext basicConstraints=CA:FALSE`;
  const { stdout } = await promisify(execFile)('openssl', args.split(' '));
  const [key_pem, chain_pem] = stdout.split(/(?=-----BEGIN CERTIFICATE)/);
  return { chain_pem, key_pem };
}

export async function addDomains(sandbox) {
  await sandbox.api('POST', '/ingress/certificates', await selfSigned('shop.example.net'));
  for (const name of ['shop.example.net', 'www.example.net']) await sandbox.api('POST', '/domains', { name, project: 'shop', service: 'web', port: 80 });
}
