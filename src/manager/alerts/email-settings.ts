// Validation of the settings of a receiver that gets alerts by email.
import { X509Certificate } from 'node:crypto'
import type { EmailSettings } from '#proto'
import { invalid } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { CA_BYTES_MAX, CREDENTIAL_BYTES_MAX, RECIPIENTS_MAX } from './options.js'

/** The ports for message submission (RFC 8314). */
const STARTTLS_PORT = 587
const IMPLICIT_TLS_PORT = 465
const SERVER_URL = /^smtps?:\/\/(?:[\w.-]{1,253}|\[[\da-f:.]+\])(?::[1-9]\d*)?\/?$/i
/** An address without a display name, comments or quoting. */
const ADDRESS = /^[\w.!#$%&'*+/=?^`{|}~-]+@[\p{L}\p{N}-]+(?:\.[\p{L}\p{N}-]+)*$/u
const ADDRESS_BYTES_MAX = 254
const CERTIFICATE = /-----BEGIN CERTIFICATE-----[^-]*-----END CERTIFICATE-----/g

export interface SmtpServer {
  readonly host: string
  readonly port: number
  readonly isImplicitTls: boolean
}

/** Returns the settings as they are stored. @throws invalid, with a message that contains no password */
export function checkedEmailSettings(settings: EmailSettings): EmailSettings {
  const { serverUrl, from, username, password, caCertificates } = settings
  const to = [...new Set(settings.to)]
  parseSmtpUrl(serverUrl)
  if (to.length === 0 || to.length > RECIPIENTS_MAX)
    throw invalid('badAddress', `a receiver takes 1 to ${RECIPIENTS_MAX} email addresses, and ${to.length} were given`)
  checkAddress('sender', from)
  for (const address of to) checkAddress('recipient', address)
  if (Boolean(username) !== Boolean(password))
    throw invalid('badLogin', `the SMTP ${username ? 'password' : 'username'} is empty: give both, or neither`)
  for (const [what, value] of Object.entries({ username, password }))
    if (Buffer.byteLength(value) > CREDENTIAL_BYTES_MAX || /\p{Cc}/u.test(value))
      throw invalid('badLogin', `invalid SMTP ${what}: use one line of at most ${CREDENTIAL_BYTES_MAX} bytes`)
  return { ...settings, to, caCertificates: caCertificates && certificatesIn(caCertificates) }
}

/** Returns the server that an smtp:// or smtps:// URL names. @throws invalid */
export function parseSmtpUrl(url: string): SmtpServer {
  if (url.includes('@'))
    throw invalid('badUrl', 'invalid SMTP URL: give the login with --smtp-username and --smtp-password-stdin')
  if (!SERVER_URL.test(url) || !URL.canParse(url))
    throw invalid(
      'badUrl',
      `invalid SMTP URL "${printable(url, 80)}": use smtp://HOST[:PORT] for STARTTLS, or smtps://HOST[:PORT] for implicit TLS`,
    )
  const { protocol, hostname, port } = new URL(url)
  const isImplicitTls = protocol === 'smtps:'
  if (!isImplicitTls && Number(port) === IMPLICIT_TLS_PORT)
    throw invalid('badUrl', `invalid SMTP URL "${url}": port ${port} has implicit TLS, so use smtps://${hostname}`)
  return {
    host: hostname.replace(/^\[|\]$/g, ''),
    port: Number(port) || (isImplicitTls ? IMPLICIT_TLS_PORT : STARTTLS_PORT),
    isImplicitTls,
  }
}

function checkAddress(what: string, address: string): void {
  if (Buffer.byteLength(address) > ADDRESS_BYTES_MAX || !ADDRESS.test(address))
    throw invalid('badAddress', `invalid ${what} "${printable(address, 80)}": use an address such as ops@example.com`)
}

/** Returns only the certificates of a PEM file, which may also have a private key. */
function certificatesIn(pem: string): string {
  const certificates = pem.match(CERTIFICATE) ?? []
  const text = certificates.join('\n')
  if (text.length > CA_BYTES_MAX)
    throw invalid(
      'badCertificate',
      `the SMTP CA certificates have ${text.length} bytes, and the limit is ${CA_BYTES_MAX}: give only the server's CA`,
    )
  if (certificates.length === 0 || !certificates.every(isCertificate))
    throw invalid('badCertificate', 'invalid SMTP CA: give a certificate in PEM format')
  return text
}

function isCertificate(pem: string): boolean {
  try {
    return new X509Certificate(pem).raw.length > 0
  } catch {
    return false // the caller reports it
  }
}
