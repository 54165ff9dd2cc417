// Ed25519 keys (protocol 1) and signed statements (protocol 4).
import { createPrivateKey, createPublicKey, diffieHellman, verify } from 'node:crypto';
import { decode, encode, same } from './cbor.mjs';
import { ensure, intern, join, toBytes, toInt } from './values.mjs';

const P = 2n ** 255n - 19n;
const ORDER = 2n ** 252n + 27742317777372353535851937790883648493n;
const NEUTRAL = join([[1], Buffer.alloc(31)]);
const HEADER = Buffer.from('a20127045820', 'hex'); // {1: -8, 4: ...}, up to the key's bytes
const power = (x, e) => (e ? power(x * x % P, e / 2n) * (e % 2n ? x : 1n) % P : 1n);
const PKCS8 = Buffer.from('302e020100300506032b656e04220420', 'hex'); // an X25519 key, up to its bytes
const jwk = (crv, x) => ({ format: 'jwk', key: { kty: 'OKP', crv, x: x.toString('base64url') } });

// Whether the key is a point of prime order. X25519 accepts the scalar 5 * ORDER - 1 as it is, and
// only such a point keeps its Montgomery coordinate u when it is multiplied by that.
export function isValidKey(key) {
  const y = toInt(Buffer.from(key).reverse()) % 2n ** 255n;
  const u = toBytes((1n + y) * power(2n * P + 1n - y, P - 2n) % P, 32).reverse();
  const scalar = toBytes(5n * ORDER - 1n, 32).reverse();
  const privateKey = createPrivateKey({ format: 'der', type: 'pkcs8', key: join([PKCS8, scalar]) });
  const product = () => diffieHellman({ privateKey, publicKey: createPublicKey(jwk('X25519', u)) });
  try { return y < P && product().equals(u); } catch { return false; } // It throws at small orders.
}

// All statements are of epoch 0, since no supported operation ends an epoch. OpenSSL checks S and
// uses no cofactor, so with a valid key the neutral point is the only R of small order that passes.
export function isSigned({ network, committee }, kind, signer, payload, signature) {
  const context = encode(['econode', 1n, network, committee, 0n, kind]);
  const signed = encode(['Signature1', join([HEADER, signer]), context, payload]);
  return isValidKey(signer) && !NEUTRAL.equals(signature.subarray(0, 32))
    && verify(null, signed, jwk('Ed25519', signer), signature);
}

// Returns the payload's fields with the `signer`. `fields` are all names that the payload has.
export function openStatement(book, kind, fields, bytes) {
  const envelope = decode(bytes);
  ensure(same(envelope, [kind, book.committee, 0n, envelope[3]]), `a foreign ${kind} statement`);
  const cose = decode(envelope[3]);
  const [header, , payload, signature] = cose;
  const signer = intern(header.subarray(-32));
  ensure(same(cose, [join([HEADER, signer]), {}, payload, signature]), `a malformed ${kind}`);
  ensure(isSigned(book, kind, signer, payload, signature), `a wrong signature on a ${kind}`);
  const content = decode(payload);
  ensure(same(Object.keys(content).sort(), [...fields].sort()), `wrong fields in a ${kind}`);
  return { ...content, signer };
}

// For statements inside operations, where an invalid one only causes a rejection.
export function openOrNull(...statement) {
  try { return openStatement(...statement); } catch { return null; }
}
