import { hash, type KeyObject } from 'node:crypto'

/** The SHA-256 of a public key's SubjectPublicKeyInfo, in hex. */
export const keyFingerprint = (key: KeyObject): string => hash('sha256', key.export({ type: 'spki', format: 'der' }))
