import { hash } from 'node:crypto'

const DIGEST_LENGTH = 16

/** Returns the digest by which a project's record compares a variable's value. No route serves it. */
export const variableDigest = (name: string, value: string): string =>
  hash('sha256', `${name}=${value}`, 'base64url').slice(0, DIGEST_LENGTH)

/** Whether a recorded digest can be compared. It may be empty, and 0.9.0 has recorded longer ones for the variables of Compose files. */
export const isVariableDigest = (digest: string | undefined): digest is string => digest?.length === DIGEST_LENGTH
