// Minisign keys and signatures on the browser's own Ed25519. A secret key is kept as the text of an unencrypted minisign.key,
// so that the minisign command can use it too.

const ID_BYTES = 8;
const KEY_BYTES = 32;
/** The algorithms, then the unused salt and limits of the password's key derivation. */
const HEADER = `Ed\0\0B2${'\0'.repeat(48)}`;
const UNUSED_CHECKSUM = '\0'.repeat(32);

// Binary data is held in strings of one byte per character, as btoa and atob use them.
const toBytes = (binary: string): Uint8Array<ArrayBuffer> => Uint8Array.from(binary, (char) => char.charCodeAt(0));
const toBinary = (bytes: Uint8Array): string => String.fromCharCode(...bytes);
const toBase64Url = (binary: string): string => btoa(binary).replaceAll('+', '-').replaceAll('/', '_').replaceAll('=', '');
const fromBase64Url = (text = ''): string => atob(text.replaceAll('-', '+').replaceAll('_', '/'));

function partsOf(secretKey: string): { id: string; seed: string; point: string } {
  const body = atob(secretKey).slice(HEADER.length);
  const pair = body.slice(ID_BYTES);
  return { id: body.slice(0, ID_BYTES), seed: pair.slice(0, KEY_BYTES), point: pair.slice(KEY_BYTES, 2 * KEY_BYTES) };
}

/** The unencrypted secret keys in a text. */
export const secretKeysIn = (text: string): string[] => text.match(/(?<![\w+/])RWQAAEIy[A-Za-z\d+/]{203}=/g) ?? [];

export const publicKeyIn = (text: string): string | null => /(?<![\w+/])RW[A-Za-z\d+/]{54}(?![\w+/])/.exec(text)?.[0] ?? null;

export function publicKeyOf(secretKey: string): string {
  const { id, point } = partsOf(secretKey);
  return btoa(`Ed${id}${point}`);
}

export async function generateKey(): Promise<string> {
  const { privateKey } = await crypto.subtle.generateKey('Ed25519', true, ['sign']);
  const { d, x } = await crypto.subtle.exportKey('jwk', privateKey);
  const id = toBinary(crypto.getRandomValues(new Uint8Array(ID_BYTES)));
  return btoa(HEADER + id + fromBase64Url(d) + fromBase64Url(x) + UNUSED_CHECKSUM);
}

/** Returns the .minisig of the file that has this BLAKE2b-512 hash, in hexadecimal. `comment` is one line of ASCII. */
export async function sign(secretKey: string, hash: string, comment: string): Promise<string> {
  const { id, seed, point } = partsOf(secretKey);
  const key = await crypto.subtle.importKey('jwk', { kty: 'OKP', crv: 'Ed25519', d: toBase64Url(seed), x: toBase64Url(point) }, 'Ed25519', false, ['sign']);
  const signatureOf = async (binary: string): Promise<string> => toBinary(new Uint8Array(await crypto.subtle.sign('Ed25519', key, toBytes(binary))));
  const signature = await signatureOf(hash.replace(/../g, (digits) => String.fromCharCode(parseInt(digits, 16))));
  const lines = ['untrusted comment: signed in the Muster console', btoa(`ED${id}${signature}`), `trusted comment: ${comment}`, btoa(await signatureOf(signature + comment))];
  return `${lines.join('\n')}\n`;
}
