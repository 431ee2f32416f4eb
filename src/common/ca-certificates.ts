import { existsSync, readFileSync, statSync } from 'node:fs'
import { createSecureContext, rootCertificates, type SecureContext } from 'node:tls'

/**
 * Where distributions keep the system's certificate authorities in one file. These are the paths that Go, and so
 * dockerd, tries, in its order.
 */
const SYSTEM_FILES = [
  '/etc/ssl/certs/ca-certificates.crt',
  '/etc/pki/tls/certs/ca-bundle.crt',
  '/etc/ssl/ca-bundle.pem',
  '/etc/pki/tls/cacert.pem',
  '/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem',
  '/etc/ssl/cert.pem',
]

/** The system CA bundle (update-ca-certificates): SSL_CERT_FILE, else the first that exists; null if none does. */
export function systemCaFile(env: NodeJS.ProcessEnv = process.env, files = SYSTEM_FILES): string | null {
  return [...(env.SSL_CERT_FILE ? [env.SSL_CERT_FILE] : []), ...files].find((f) => existsSync(f)) ?? null
}

/** The certificates in the file. Without a file, Node's own list is used. */
export const readCaCertificates = (file: string | null): readonly string[] =>
  file === null ? rootCertificates : [readFileSync(file, 'utf8')]

let cached: { readonly stamp: string; readonly context: SecureContext } | null = null

/**
 * The TLS context for the system CAs. Cached until the file changes: parsing some 140 certificates takes tens of ms.
 */
export function systemContext(file: string | null = systemCaFile()): SecureContext {
  const stamp = file === null ? '' : `${file} ${statSync(file).mtimeMs}`
  if (cached?.stamp !== stamp) cached = { stamp, context: createSecureContext({ ca: [...readCaCertificates(file)] }) }
  return cached.context
}
