// Sends an alert through an SMTP server.
import { hash } from 'node:crypto'
import { connect, isIP, type Socket } from 'node:net'
import { hostname } from 'node:os'
import { createSecureContext } from 'node:tls'
import { domainToASCII } from 'node:url'
import { promisify } from 'node:util'
import type { SMTPConnectionSendInfo } from 'nodemailer/lib/smtp-connection'
import { systemContext } from '../../common/ca-certificates.js'
import { type Clock, connectionFailure, unavailable, unlessAborted } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import { parseSmtpUrl } from './email-settings.js'
import type { EmailRequest } from './message.js'
import { EMAIL_TIMEOUT_MS, REQUEST_TIMEOUT_MS, SMTP_MESSAGE_TIMEOUT_MS, SMTP_REPLY_TIMEOUT_MS } from './options.js'

const ERROR_LENGTH_MAX = 200

type Done<T> = (error?: Error | null, result?: T) => void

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
export async function sendEmail(request: EmailRequest, signal: AbortSignal, clock: Clock): Promise<void> {
  const { rejected, rejectedErrors } = await submit(request, signal, clock).catch((e: SmtpError) => {
    const isRefused = e.code === 'EMESSAGE' && (e.responseCode ?? 0) >= 500
    throw unavailable('emailFailed', failureText(e), { isRefused })
  })
  if (rejected.length === 0) return
  const refusal = `the server has refused ${rejected.join(', ')}: ${rejectedErrors?.[0]?.response}`
  throw unavailable('emailFailed', printable(refusal, ERROR_LENGTH_MAX), { isPartial: true })
}

async function submit(request: EmailRequest, signal: AbortSignal, clock: Clock): Promise<SMTPConnectionSendInfo> {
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
    // Mail servers and clients recognize a retry by it.
    ...(request.identity && {
      messageId: `<${hash('sha256', request.identity).slice(0, 32)}@${domainOf(from)}>`,
    }),
    // Suppresses out-of-office replies (RFC 3834).
    headers: { 'Auto-Submitted': 'auto-generated' },
  }).compile()
  const secureContext = caCertificates ? createSecureContext({ ca: caCertificates }) : systemContext()
  // nodemailer's own connections bypass the host's resolver, and cannot be aborted.
  const socket: Socket = connect({ host, port, signal })
  const failed = new AbortController()
  const fail = (error: Error): void => failed.abort(error)
  socket.on('error', fail)
  /** Runs one step of the exchange. `missing` says what has not happened if it times out. */
  const step = <T>(timeoutMs: number, missing: string, advice: string, run: (done: Done<T>) => void): Promise<T> => {
    const timer = clock.after(timeoutMs, () => {
      fail(new Error(`port ${port} ${missing} within ${timeoutMs / 1000} s${advice}`))
      socket.destroy()
    })
    return unlessAborted(promisify(run)() as Promise<T>, failed.signal).finally(() => timer.cancel())
  }
  const blocked = `; many hosting providers block outgoing SMTP: ask yours to open the port, or use another port of the server, such as ${isImplicitTls ? '2465' : '2525 or 2587'}`
  await step(REQUEST_TIMEOUT_MS, 'did not accept a connection', blocked, (done) => socket.once('connect', () => done()))
  const smtp = new SmtpConnection({
    connection: socket,
    host,
    port,
    name: clientName(hostname(), from, socket.localAddress!),
    secure: isImplicitTls,
    requireTLS: true,
    tls: { secureContext },
    // The steps have their own timeouts, which are shorter.
    connectionTimeout: EMAIL_TIMEOUT_MS,
    greetingTimeout: EMAIL_TIMEOUT_MS,
    socketTimeout: EMAIL_TIMEOUT_MS,
  })
  smtp.on('error', fail)
  try {
    const tlsAdvice = isImplicitTls ? '' : '; if it has implicit TLS, use smtps://'
    await step(SMTP_REPLY_TIMEOUT_MS, 'did not complete the SMTP greeting', tlsAdvice, (done) => smtp.connect(done))
    if (username)
      await step(SMTP_REPLY_TIMEOUT_MS, 'did not answer the login', '', (done) =>
        smtp.login({ user: username, pass: password }, done),
      )
    const result = await step<SMTPConnectionSendInfo>(
      SMTP_MESSAGE_TIMEOUT_MS,
      'did not confirm the message',
      '',
      (done) => smtp.send(message.getEnvelope(), message.createReadStream(), done),
    )
    smtp.quit()
    return result
  } finally {
    smtp.close()
  }
}

const domainOf = (address: string): string => domainToASCII(address.slice(address.lastIndexOf('@') + 1))

/**
 * Returns the name for EHLO: the host's name or else the sender's domain, if it is fully qualified, and otherwise an
 * address literal (RFC 5321, 4.1.4). Relays refuse other names, and those of the loopback interface.
 */
export function clientName(host: string, from: string, localAddress: string): string {
  const isQualified = (name: string): boolean => name.includes('.') && !isIP(name) && !/^localhost\./i.test(name)
  return [host, domainOf(from)].find(isQualified) ?? `[${isIP(localAddress) === 6 ? 'IPv6:' : ''}${localAddress}]`
}

/** Describes a failure, with the remedy for the usual mistakes. */
function failureText(error: SmtpError): string {
  if (/wrong version number|packet length too long/.test(error.message))
    return 'this port has no implicit TLS: use smtp:// for STARTTLS'
  // A host with several addresses has an error for each.
  const text = printable(connectionFailure(error instanceof AggregateError ? error.errors[0] : error), ERROR_LENGTH_MAX)
  // Microsoft 365 has this status for an account that may not log in with a password.
  if (error.code === 'EAUTH' && error.message.includes('5.7.139'))
    return `${text}; this account needs OAuth, which Shoal does not support: use a relay that accepts a password`
  if (error.code === 'EAUTH') return `${text}; check the username and the password`
  if (error.code === 'ETLS' && error.responseCode) return `${text}; use a port with TLS`
  return /self.signed|unable to (?:verify|get)/.test(error.message) ? `${text}; give its CA with --smtp-ca` : text
}
