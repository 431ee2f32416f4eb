import { createHash, type KeyObject } from 'node:crypto'

/** The SHA-256 of a public key's SubjectPublicKeyInfo, in hex. */
export const keyFingerprint = (key: KeyObject): string =>
  createHash('sha256')
    .update(key.export({ type: 'spki', format: 'der' }))
    .digest('hex')
