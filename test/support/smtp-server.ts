import { spawn } from 'node:child_process'
import { createInterface } from 'node:readline'
import type { ExecutionContext } from 'ava'
import { type TestCertificate, TestCertificates } from './certificates.js'
import { requireProgram } from './skip.js'
import { until } from './until.js'

export const SMTP_LOGIN = { username: 'shoal@example.test', password: 'hunter2 p@ss:%ü' }

/** A message as Python's email package has decoded it. */
export interface ReceivedEmail {
  readonly isEncrypted: boolean
  readonly to: readonly string[]
  readonly headers: Readonly<Record<string, string>>
  readonly body: string
}

export interface SmtpServer {
  readonly ports: Readonly<Record<'starttls' | 'implicitTls' | 'plain', number>>
  readonly ca: TestCertificate
  /** Waits for a message with this text in its body. */
  received(text: string): Promise<ReceivedEmail>
}

/** Runs Debian's aiosmtpd on 127.0.0.1 until the test ends. `prefix` is a command such as nsenter. */
export async function startSmtpServer(
  t: ExecutionContext,
  { altName = 'IP:127.0.0.1', prefix = [] as string[] } = {},
): Promise<SmtpServer> {
  requireProgram('aiosmtpd')
  const certificates = new TestCertificates(t)
  const ca = certificates.issue()
  const { certFile, keyFile } = certificates.issue({ issuer: ca, altName })
  const [program, ...args] = [...prefix, '/usr/bin/python3', 'test/support/smtp-server.py', certFile, keyFile]
  const server = spawn(program!, [...args, SMTP_LOGIN.username, SMTP_LOGIN.password], {
    stdio: ['ignore', 'pipe', 'ignore'],
  })
  t.teardown(() => void server.kill('SIGKILL'))
  const lines: string[] = []
  createInterface({ input: server.stdout }).on('line', (line) => lines.push(line))
  await until('the SMTP server listens', async () => lines.length > 0)
  const ports = JSON.parse(lines.shift()!)
  const find = (text: string): ReceivedEmail | undefined =>
    lines.map((line): ReceivedEmail => JSON.parse(line)).find(({ body }) => body.includes(text))
  const received = async (text: string): Promise<ReceivedEmail> => {
    await until(`a message with "${text}" arrives`, async () => find(text) !== undefined)
    return find(text)!
  }
  return { ports, ca, received }
}
