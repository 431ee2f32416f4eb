// Sends an alert through an SMTP server.
import { once } from 'node:events'
import { connect, type Socket } from 'node:net'
import { createSecureContext } from 'node:tls'
import type { SMTPConnectionSendInfo } from 'nodemailer/lib/smtp-connection'
import { systemContext } from '../../common/ca-certificates.js'
import { connectionFailure, unavailable } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { parseSmtpUrl } from './email-settings.js'
import type { EmailRequest } from './message.js'

const ERROR_LENGTH_MAX = 200

/** The fields that nodemailer adds to an error. */
interface SmtpError extends Error {
  readonly code?: string
  readonly responseCode?: number
}

/**
 * Sends one message. Neither the login nor the message is sent without TLS and a verified certificate.
 *
 * @throws unavailable, with the field `isRefused` if the server refuses the message's content, or `isPartial` if it has
 * accepted the message for only some recipients
 */
export async function sendEmail(request: EmailRequest, signal: AbortSignal): Promise<void> {
  const { rejected, rejectedErrors } = await submit(request, signal).catch((e: SmtpError) => {
    const isRefused = e.code === 'EMESSAGE' && (e.responseCode ?? 0) >= 500
    throw unavailable('emailFailed', failureText(e), { isRefused })
  })
  if (rejected.length === 0) return
  const refusal = `the server has refused ${rejected.join(', ')}: ${rejectedErrors?.[0]?.response}`
  throw unavailable('emailFailed', printable(refusal, ERROR_LENGTH_MAX), { isPartial: true })
}

async function submit(request: EmailRequest, signal: AbortSignal): Promise<SMTPConnectionSendInfo> {
  // nodemailer is loaded with the first message, so that it does not slow the daemon's start.
  const { default: SmtpConnection } = await import('nodemailer/lib/smtp-connection')
  const { default: MailComposer } = await import('nodemailer/lib/mail-composer')
  const { from, to, username, password, caCertificates } = request.email
  const { host, port, isImplicitTls } = parseSmtpUrl(request.url)
  const message = new MailComposer({
    from: { name: 'Shoal', address: from },
    to: to.map((address) => ({ name: '', address })),
    // Mail clients would decode "=?" as the start of an encoded word (RFC 2047).
    subject: request.subject.replaceAll('=?', '=\\x3f'),
    text: request.body,
    // Suppresses out-of-office replies (RFC 3834).
    headers: { 'Auto-Submitted': 'auto-generated' },
  }).compile()
  const secureContext = caCertificates ? createSecureContext({ ca: caCertificates }) : systemContext()
  // nodemailer's own connections bypass the host's resolver, and cannot be aborted.
  const socket: Socket = connect({ host, port, signal })
  await once(socket, 'connect')
  const smtp = new SmtpConnection({
    connection: socket,
    host,
    port,
    secure: isImplicitTls,
    requireTLS: true,
    tls: { secureContext },
  })
  try {
    const result = await new Promise<SMTPConnectionSendInfo>((resolve, reject) => {
      const send = (): void =>
        smtp.send(message.getEnvelope(), message.createReadStream(), (e, info) => (e ? reject(e) : resolve(info!)))
      socket.on('error', reject)
      smtp.on('error', reject)
      smtp.connect((error) => {
        if (error) reject(error)
        else if (username) smtp.login({ user: username, pass: password }, (e) => (e ? reject(e) : send()))
        else send()
      })
    })
    smtp.quit()
    return result
  } finally {
    smtp.close()
  }
}

/** Describes a failure, with the remedy for the usual mistakes. */
function failureText(error: SmtpError): string {
  if (/wrong version number|packet length too long/.test(error.message))
    return 'this port has no implicit TLS: use smtp:// for STARTTLS'
  // A host with several addresses has an error for each.
  const text = printable(connectionFailure(error instanceof AggregateError ? error.errors[0] : error), ERROR_LENGTH_MAX)
  if (error.code === 'EAUTH') return `${text}; check the username and the password`
  if (error.code === 'ETLS' && error.responseCode) return `${text}; use a port with TLS`
  return /self.signed|unable to (?:verify|get)/.test(error.message) ? `${text}; give its CA with --smtp-ca` : text
}
