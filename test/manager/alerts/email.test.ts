import { once } from 'node:events'
import { type AddressInfo, createServer, type Socket } from 'node:net'
import { createInterface } from 'node:readline'
import { createServer as createTlsServer } from 'node:tls'
import test from 'ava'
import { AlertFormat, AlertReceiver, EmailSettings } from '#proto'
import { nullLogger } from '../../../src/common/index.js'
import { Delivery } from '../../../src/manager/alerts/delivery.js'
import { clientName } from '../../../src/manager/alerts/email.js'
import { checkedEmailSettings, parseSmtpUrl } from '../../../src/manager/alerts/email-settings.js'
import { Sender } from '../../../src/manager/alerts/index.js'
import { alertOf, destinationOf } from '../../../src/manager/alerts/state.js'
import type { ActiveProblem } from '../../../src/manager/problems/index.js'
import { TestCertificates } from '../../support/certificates.js'
import { SMTP_LOGIN, startSmtpServer } from '../../support/smtp-server.js'
import { FakeClock } from '../support/fake-clock.js'
import { Alerting } from './alerting.js'

const SETTINGS = EmailSettings.create({
  ...SMTP_LOGIN,
  serverUrl: 'smtp://mail.test',
  from: 'shoal@example.test',
  to: ['ops@example.test', 'ann@example.test'],
})

/** Sends a critical alert with this cause. Resolves with the partial failure, if there is one. */
async function deliver(settings: Partial<EmailSettings>, cause = 'is down', clock = new FakeClock()): Promise<string> {
  const email = checkedEmailSettings({ ...SETTINGS, ...settings })
  const receiver = AlertReceiver.create({ format: AlertFormat.ALERT_EMAIL, email })
  const subject = { type: 'service', name: 'db' }
  const alert = alertOf({ subject, cause, remedy: 'start it', severity: 'critical', sinceMs: 0 } as ActiveProblem)
  const delivery = new Delivery(new Sender({ clock, logger: nullLogger }))
  await delivery.send(receiver, { clusterId: 'c', manager: 'm1', events: [{ alert, resolvedAt: null }], dropped: 0 })
  return delivery.partialFailure(receiver)
}

test('an alert arrives by STARTTLS and by implicit TLS, and its text stays text in the headers', async (t) => {
  const { ports, ca, received } = await startSmtpServer(t)
  for (const [scheme, port] of Object.entries({ smtp: ports.starttls, smtps: ports.implicitTls })) {
    const cause = `${scheme} ü\r\nBcc: x@example.test\r\n.\x1b[2J\0 =?utf-8?q?=0A?=`
    t.is(await deliver({ serverUrl: `${scheme}://127.0.0.1:${port}`, caCertificates: ca.cert }, cause), '')
    const escaped = `service db: ${scheme} ü\\x0d\\nBcc: x@example.test\\x0d\\n.\\x1b[2J\\x00`
    const { isEncrypted, to, headers, body } = await received(escaped)
    t.deepEqual([isEncrypted, to], [true, SETTINGS.to])
    t.like(headers, {
      Subject: `[FIRING:1] Shoal cluster c (critical): ${escaped} =\\x3futf-8?q?=0A?=`,
      From: 'Shoal <shoal@example.test>',
      Bcc: undefined,
    })
    t.regex(headers['Content-Type']!, /^text\/plain/)
    t.regex(body, /\n {2}start it/)
  }

  const settings = { serverUrl: `smtp://127.0.0.1:${ports.starttls}`, caCertificates: ca.cert }
  await deliver(settings, `long ${'x'.repeat(10_000_000)}`)
  t.true((await received('long')).headers.Subject!.length < 200)
  await deliver(settings, 'spam')
  await received('1 earlier notifications could not be delivered')
  const to = ['unknown@example.test', 'ops@example.test']
  t.regex(await deliver({ ...settings, to }, 'partial'), /refused unknown@example.test: 550/)
  t.deepEqual((await received('partial')).to, ['ops@example.test'])
  t.notRegex(checkedEmailSettings({ ...SETTINGS, caCertificates: ca.key + ca.cert }).caCertificates, /KEY/)

  for (const [change, message] of [
    [{ password: 'wrong' }, /535.*check the username and the password/],
    [{ username: '', password: '' }, /530/],
    [{ to: ['unknown@example.test'] }, /550 no such user/],
    [{ caCertificates: '' }, /--smtp-ca/],
    [{ caCertificates: '', serverUrl: `smtps://127.0.0.1:${ports.implicitTls}` }, /--smtp-ca/],
    [{ serverUrl: `smtp://127.0.0.1:${ports.plain}` }, /use a port with TLS/],
    [{ serverUrl: `smtps://127.0.0.1:${ports.starttls}` }, /use smtp:\/\/ for STARTTLS/],
  ] satisfies [Partial<EmailSettings>, RegExp][])
    await t.throwsAsync(deliver({ ...settings, ...change }), { message })
})

test('a certificate is valid only for the name in the URL', async (t) => {
  const { ports, ca } = await startSmtpServer(t, { altName: 'DNS:localhost' })
  for (const url of [`smtp://HOST:${ports.starttls}`, `smtps://HOST:${ports.implicitTls}`]) {
    const sendTo = (host: string): Promise<string> =>
      deliver({ serverUrl: url.replace('HOST', host), caCertificates: ca.cert })
    await sendTo('localhost')
    await t.throwsAsync(sendTo('127.0.0.1'), { message: /certificate/ })
  }
})

test('a silent server times out with its port and the step, and its connection is closed', async (t) => {
  const server = createServer()
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.teardown(() => void server.close())
  const clock = new FakeClock()
  const { port } = server.address() as AddressInfo
  const failed = t.throwsAsync(deliver({ serverUrl: `smtps://127.0.0.1:${port}` }, 'is down', clock), {
    message: `port ${port} did not complete the SMTP greeting within 120 s`,
  })
  const [socket] = (await once(server, 'connection')) as [Socket]
  await once(socket, 'data')
  await Promise.all([once(socket, 'close'), clock.advance(120_000), failed])
})

test('a server may take minutes to confirm a message, and a retry has the same Message-ID', async (t) => {
  const { cert, key } = new TestCertificates(t).issue({ altName: 'IP:127.0.0.1' })
  const clock = new FakeClock()
  const lines: string[] = []
  const server = createTlsServer({ cert, key }, (socket) => {
    let isInData = false
    socket.on('error', () => {}).write('220 mail\r\n')
    createInterface({ input: socket })
      .on('error', () => {})
      .on('line', (line) => {
        lines.push(line)
        if (line === '.') void clock.advance(300_000).then(() => socket.write('250 queued\r\n'))
        else if (line.startsWith('AUTH')) socket.write('535 5.7.139 Authentication unsuccessful\r\n')
        else if (!isInData) socket.write(line === 'DATA' ? '354 go on\r\n' : '250 ok\r\n')
        isInData ||= line === 'DATA'
      })
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.teardown(() => void server.close())
  const login = { serverUrl: `smtps://127.0.0.1:${(server.address() as AddressInfo).port}`, caCertificates: cert }
  for (const cause of ['is down', 'is down', 'is slow'])
    await deliver({ ...login, username: '', password: '' }, cause, clock)
  const [first, retry, other] = lines.filter((line) => line.startsWith('Message-ID'))
  t.deepEqual([retry === first, other === first], [true, false])
  t.regex(lines[0]!, /^EHLO [^[]+\./)
  await t.throwsAsync(deliver(login), { message: /5\.7\.139.*needs OAuth/ })
})

test('the greeting has a fully qualified name, or else the address of the connection', (t) => {
  t.is(clientName('m1.example.net', 'a@example.com', '10.0.0.1'), 'm1.example.net')
  t.is(clientName('m1', 'a@bücher.example', '10.0.0.1'), 'xn--bcher-kva.example')
  t.is(clientName('localhost.localdomain', 'root@localhost', '10.0.0.1'), '[10.0.0.1]')
  t.is(clientName('m1', 'root@m1', 'fd00::1'), '[IPv6:fd00::1]')
})

test('invalid settings are refused with the remedy, and without the password', (t) => {
  t.deepEqual(parseSmtpUrl('SMTPS://[::1]/'), { host: '::1', port: 465, isImplicitTls: true })
  t.is(parseSmtpUrl('smtp://mail.test').port, 587)
  for (const [change, message] of [
    [{ serverUrl: 'mail.test:587' }, /"mail.test:587": use smtp:/],
    [{ serverUrl: 'smtp://mail.test:70000' }, /use smtp:/],
    [{ serverUrl: 'smtp://mail.test?ignoreTLS=true' }, /use smtp:/],
    [{ serverUrl: 'smtp://mail.test:465' }, /use smtps:\/\/mail.test/],
    [{ serverUrl: 'smtp://me:hunter2@mail.test' }, /--smtp-password-stdin/],
    [{ to: [] }, /1 to 10/],
    [{ to: ['a@example.test\r\nBcc: b@example.test'] }, /invalid recipient/],
    [{ from: 'Shoal <a@example.test>' }, /invalid sender/],
    [{ password: '' }, /password is empty/],
    [{ password: 'hunter2\nx' }, /one line/],
    [{ caCertificates: 'hunter2' }, /PEM/],
  ] satisfies [Partial<EmailSettings>, RegExp][])
    t.notRegex(t.throws(() => checkedEmailSettings({ ...SETTINGS, ...change }), { message }).message, /hunter2/)
})

test('a receiver of email gets incidents and a lost quorum', async (t) => {
  const a = await Alerting.start(t)
  const { serverUrl } = SETTINGS
  await a.add(serverUrl, { id: 'mail', webhookUrl: '', format: AlertFormat.ALERT_EMAIL, email: SETTINGS })
  await a.c.lose('n2')
  await a.c.clock.advance(40_000)
  a.managers[2]!.raft.set(0, [3])
  await a.c.clock.advance(40_000)
  t.regex(a.texts[serverUrl]!.join('|'), /^node n2 is down[^|]*\|swarm: n3 has lost the quorum[^|]*$/)
})

test('a receiver that was stored without the field for email keeps its webhook', (t) => {
  t.is(destinationOf(AlertReceiver.decode(Buffer.from('\x12\x03ops\x1a\x0dhttp://a.test'))), 'http://a.test')
})
